"""The lab and the driver of nodes for all scripts in Python. It needs only the standard library.

checks      failures, and waits
aims        figures beside their aims and ceilings
script      a script's arguments, skips, scenes and exit code
spaces      network namespaces, and the cables, switches and routers between them
internet    an Internet that delays and records packets
homes       NATs
roaming     a laptop that changes its network during an ssh session
machines    home directories, and the programs that run there
nodes       the driver of nodes, by their JSON lines
leaves      a hub and its leaves, their readings, and the count of lost and doubled lines
servers     sshd, mosquitto and echoes
stock       clients and servers on stock rust-libp2p
mqtt        packets of MQTT
mainline    a DHT of libtorrent and bittorrent-dht, and a model of one with millions of nodes
house       Home Assistant and zigbee2mqtt
browser     Chromium and Firefox; `page` uses the member page in them
"""
