'use strict';
'require view';
'require form';
'require fs';
'require uci';

/* /etc/config/warren as a form. warren alone reads the values, in all their spellings, and the log names what it refuses.
 * So the form refuses only what lacks the core of its kind. */

function needs(core, example) {
	return (section, value) => !value || core.test(value.replace(/[\p{Cf}]/gu, '')) || _('Write it like %s').format(example);
}

const isPeerAddress = needs(/\/p2p\/\w+/i, '192.0.2.7:4001/p2p/PEER');
const isAddress = needs(/[\d.:]|localhost|dnsaddr/i, '192.0.2.7:4001');
const isSocket = needs(/\d/, '127.0.0.1:9464');
const isNumber = needs(/\d/, '64');

/* A peer ID, or the name of a contact. */
const isPeer = needs(/[\p{L}\d]/u, '16Uiu2HAm...');

/* The name of a room, or an invitation. */
function isRoom(section, value) {
	return !value || /warren(:|%3a)\S/i.test(value) || new TextEncoder().encode(value.trim()).length <= 64 ||
		_('At most 64 bytes, or an invitation without spaces');
}

/* One line each: type, name, title, description, and what else it has. */
const GENERAL = [
	[ form.Flag, 'enabled', _('Enabled'), '', { rmempty: false } ],
	[ form.ListValue, 'mode', _('Mode'), _('A relay is a fixed point for other nodes, at a port that they can reach.'),
		{ values: { run: _('Be an ordinary node'), relay: _('Be a relay') } } ],
	[ form.Value, 'nick', _('Name'), _('The nickname that other members see. Without one, the end of the peer ID.'),
		{ datatype: 'maxlength(32)' } ],
	[ form.DynamicList, 'room', _('Rooms'),
		_('Names, or invitations. Who knows the name of a room can read it, unless it is private. Without one, the room lobby.'),
		{ validate: isRoom } ],
	[ form.Flag, 'public_rooms', _('Public rooms'),
		_('If this is off, the node joins private rooms only.'), { 'default': '1' } ]
];

const PEERS = [
	[ form.DynamicList, 'bootstrap', _('Bootstrap peers'), _('Addresses that the node connects and reconnects to.'),
		{ validate: isAddress } ],
	[ form.DynamicList, 'relay', _('Relays'),
		_('Peers reach the node through these. Without one, through those that it finds.'),
		{ validate: isPeerAddress, depends: { mode: 'run' } } ],
	[ form.Flag, 'discovery', _('Find members'), _('Through other members, in the DHT and in the address book.'),
		{ 'default': '1' } ],
	[ form.ListValue, 'dht', _('DHT'), '',
		{ values: { '': _('private'), 'public': _('public (that of IPFS)'), off: _('off') } } ],
	[ form.Flag, 'mainline', _('Mainline DHT'),
		_('Find peers through the DHT of BitTorrent, so that two homes need no relay. Its nodes see the IP address of this router.'), {} ],
	[ form.DynamicList, 'mainline_node', _('Nodes of the mainline DHT'), _('They replace the built-in hosts, and turn the DHT on.'),
		{ validate: isAddress } ],
	[ form.Flag, 'mdns', _('Local network'), _('Find peers on the local network by mDNS, and be found.'), { 'default': '1' } ],
	[ form.DynamicList, 'mdns_interface', _('Devices for mDNS'),
		_('Without one, the next setting decides.'), { placeholder: 'br-lan' } ],
	[ form.ListValue, 'mdns_everywhere', _('Reach of mDNS'), '',
		{ values: { '': _('as usual for this build'), 0: _('LAN only'), 1: _('all interfaces') } } ],
	[ form.DynamicList, 'lan', _('Own networks'), _('Besides those of the interfaces.'), { validate: needs(/[.:]/, '10.42.0.0/16') } ],
	[ form.DynamicList, 'allow_origin', _('Allowed sites'), _('Their pages may connect by WebSocket.'), { placeholder: 'https://example.org' } ],
	[ form.DynamicList, 'allow', _('Allowed peers'),
		_('Peer IDs. If there are some, only these connect, and bootstrap peers and relays.'), { validate: isPeer } ],
	[ form.DynamicList, 'deny', _('Denied peers'), _('No connection with them, and what they write is ignored.'),
		{ validate: isPeer } ],
	[ form.DynamicList, 'allow_forward', _('Forwarded ports'),
		_('Write it like %s').format('"22 from laptop", "192.168.1.0/24 from room family"'), {} ],
	[ form.DynamicList, 'lan_domain', _('Domains of the LAN'), _('Peers may use their names through a proxy.'), { placeholder: 'lan.example.net' } ],
	[ form.DynamicList, 'forward', _('Ports of peers'), _('Write it like %s').format('"2222 pi:22", "192.168.2.1:8096 home:nas.lan:8096"'), {} ],
	[ form.DynamicList, 'socks', _('Proxies into the networks of peers'),
		_('Write it like %s').format('"1080 home", "192.168.2.1:1080 home from 192.168.2.0/24"'), {} ],
	[ form.DynamicList, 'operator', _('Operators'), _('Peer IDs. They control this node and read its metrics.'), {} ],
	[ form.DynamicList, 'fleet', _('Fleet'), _('Peer IDs of the nodes that have this one as their operator.'), {} ],
	[ form.DynamicList, 'mailbox_for', _('Mailbox for'),
		_('Peer IDs. The node holds their direct messages while they are away.'), { validate: isPeer } ],
	[ form.Value, 'mailbox', _('Own mailbox'), _('Address of the node that does the same for this one.'),
		{ validate: isPeerAddress, depends: { mode: 'run' } } ],
	[ form.Flag, 'typing', _('Typing marks'), '', { 'default': '1', depends: { mode: 'run' } } ],
	[ form.DynamicList, 'batch_texts', _('Rooms with fast texts'),
		_('Texts share a signature there.'), { depends: { mode: 'run' } } ],
	[ form.Value, 'mesh_degree', _('Size of the mesh'),
		_('Members of a room with which the router exchanges its messages. Fewer spare a narrow uplink.'),
		{ datatype: 'range(2,9)', placeholder: '5' } ],
	[ form.Value, 'author_rate', _('Messages of one author'),
		_('As many a second are accepted on average. Without a number, all.'), { datatype: 'range(1,1000)' } ]
];

const NETWORK = [
	[ form.ListValue, 'transport', _('Transport'), '',
		{ values: { all: _('QUIC and TCP'), tcp: 'TCP', quic: 'QUIC' }, depends: { mode: 'run' } } ],
	[ form.Value, 'udp_port', _('UDP port'), _('Without one, the system chooses.'),
		{ datatype: 'port', depends: { mode: 'run' } } ],
	[ form.Value, 'port', _('TCP and UDP port'), '', { datatype: 'port', placeholder: '4001', depends: { mode: 'relay' } } ],
	[ form.Flag, 'open_port', _('Open the port'), _('Lets peers in from the WAN through the firewall.'), {} ],
	[ form.Flag, 'portmap', _('Port mapping'), _('Ask the router in front of this one, by PCP, NAT-PMP or UPnP.'),
		{ 'default': '1' } ],
	[ form.Flag, 'relaying', _('Relay for members'), _('Of private rooms, if peers can dial this node.'),
		{ 'default': '1', depends: { mode: 'run' } } ],
	[ form.Flag, 'metered', _('Metered line'), _('Sends less while idle, and notices a dead link later.'),
		{ depends: { mode: 'run' } } ],
	[ form.Flag, 'ipv6', _('IPv6'), '', { 'default': '1' } ],
	[ form.DynamicList, 'listen', _('Listening addresses'), _('Without one, all interfaces.'), { validate: isAddress } ],
	[ form.DynamicList, 'external', _('External addresses'), _('Where peers reach the node, besides its own addresses.'),
		{ validate: isAddress } ],
	[ form.DynamicList, 'stun_server', _('STUN servers'), _('Besides relays and bootstrap peers.'),
		{ depends: { mode: 'run' } } ],
	[ form.DynamicList, 'interface', _('Interfaces'),
		_('When one of these changes, the service reloads. Without one, wan and wan6.'), {} ]
];

const SERVICE = [
	[ form.Value, 'metrics', _('Metrics'), _('IP address and port for Prometheus.'), { validate: isSocket } ],
	[ form.Value, 'web', _('Web page'), _('IP address and port.'), { validate: isSocket } ],
	[ form.DynamicList, 'web_host', _('Names of the web page'), _('Host names, or URLs of a proxy.'), { placeholder: 'openwrt.lan' } ],
	[ form.Value, 'mqtt', 'MQTT', _('IP address and port.'), { validate: isSocket, depends: { mode: 'run' } } ],
	[ form.Value, 'mqtt_room', _('MQTT room'), _('Its subjects are the topics.'),
		{ depends: { mode: 'run' } } ],
	[ form.Value, 'mqtt_users', _('MQTT users'), _('A file from mosquitto_passwd, in /etc/warren. Needed beyond loopback.'),
		{ depends: { mode: 'run' } } ],
	[ form.Value, 'mqtt_acl', _('MQTT rights'), _('An ACL file of mosquitto, in /etc/warren.'),
		{ depends: { mode: 'run' } } ],
	[ form.Value, 'mqtt_cert', _('MQTT certificate'), _('A PEM file, on P-256. Clients then need TLS.'),
		{ depends: { mode: 'run' } } ],
	[ form.Value, 'mqtt_key', _('MQTT key'), '', { depends: { mode: 'run' } } ],
	[ form.Flag, 'mqtt_public', _('Public MQTT room'), _('Whoever knows its name reads and publishes.'),
		{ depends: { mode: 'run' } } ],
	[ form.Flag, 'mqtt_late', _('Late MQTT messages'), _('Persistent sessions also get messages that arrive out of order.'),
		{ depends: { mode: 'run' } } ],
	[ form.Flag, 'mqtt_site', _('MQTT site'), _('At a leaf, puts the topics of clients under the name of the leaf.'),
		{ depends: { mode: 'run' } } ],
	[ form.Value, 'keep', _('History'), _('For members that were away: a time, as 72h or 3d, forever or off.'),
		{ placeholder: '72h' } ],
	[ form.Value, 'keep_bytes', _('Memory of the history'), '', { placeholder: '4M' } ],
	[ form.Value, 'history', _('Directory'), _('In which the history outlasts a restart. Not in flash.'), {} ],
	[ form.Value, 'keep_disk', _('Disk space of the history'), '', { placeholder: '1G' } ],
	[ form.ListValue, 'sync', _('Write the history'), '',
		{ values: { '': _('as suits the disk'), always: _('at once'), lazy: _('every 10 minutes') } } ],
	[ form.DynamicList, 'allow_files', _('Offered files'), _('Peers that may offer files, as: 100M from PEER to /mnt/usb/inbox'),
		{ depends: { mode: 'run' } } ],
	[ form.DynamicList, 'accept_files', _('Accepted files'), _('The same for files that are accepted at once.'),
		{ depends: { mode: 'run' } } ],
	[ form.Flag, 'files_in_flash', _('Files in the flash'), _('Receive files even if their rule names no directory.'), { 'default': '1' } ],
	[ form.ListValue, 'verbose', _('Log'), '',
		{ values: { 0: _('warnings'), 1: _('changes'), 2: _('debug'), 3: _('trace') } } ],
	[ form.Value, 'memory', _('Memory'),
		_('MiB of data that the node may have. Without a number, a third of the RAM, from 24 to 64.'),
		{ datatype: 'range(16,4096)' } ],
	[ form.Flag, 'plain', _('Plain text'), _('For other libp2p programs: messages without envelopes.'),
		{ depends: { mode: 'run' } } ]
];

const LIMITS = [
	[ form.Value, 'max_reservations', _('Reservations'), '',
		{ datatype: 'min(1)', placeholder: '256', depends: { mode: 'relay' } } ],
	[ form.Value, 'max_circuits', _('Circuits'), '', { datatype: 'min(1)', placeholder: '64', depends: { mode: 'relay' } } ],
	[ form.Value, 'max_circuits_per_peer', _('Circuits of one peer'), '',
		{ datatype: 'min(1)', placeholder: '16', depends: { mode: 'relay' } } ],
	[ form.Value, 'circuit_minutes', _('Minutes of one circuit'), '',
		{ validate: isNumber, placeholder: '360', depends: { mode: 'relay' } } ],
	[ form.Value, 'circuit_mib', _('MiB of one circuit'), '',
		{ validate: isNumber, placeholder: '64', depends: { mode: 'relay' } } ],
	[ form.Value, 'network_mib', _('MiB of one network in an hour'), _('Circuits are slow after that.'),
		{ validate: isNumber, placeholder: '128', depends: { mode: 'relay' } } ]
];

const TABS = [
	[ 'general', _('General'), GENERAL ],
	[ 'peers', _('Peers'), PEERS ],
	[ 'network', _('Network'), NETWORK ],
	[ 'service', _('Service'), SERVICE ],
	[ 'limits', _('Limits of a relay'), LIMITS ]
];

/* How the names of the options begin that the build `access` lacks. */
const NEEDS_ROOMS = new RegExp('^(room|public_rooms|dht|allow_origin|fleet|mailbox|typing|batch|mesh|author|relaying|portmap|metrics|web|' +
	'mqtt|keep|history|sync|allow_files|accept_files|files_in|plain|max_|circuit|network_mib)');

function add(section, tab, [ type, name, title, description, more ]) {
	const option = section.taboption(tab, type, name, title, description);
	for (const key in more) {
		if (key === 'values')
			Object.entries(more.values).forEach(([ value, word ]) => option.value(value, word));
		else if (key === 'depends')
			option.depends(more.depends);
		else
			option[key] = more[key];
	}
}

/* Returns a warning for each setting that is not in force. `printed` is the output of `luci-warren show`. */
function warnings(printed = '') {
	const status = printed.split('\n').find((line) => line.includes('"cmd":"status"'));
	const faults = JSON.parse(status ?? '{}').faults ?? [];
	return faults.filter((fault) => fault.kind === 'configuration')
		.map((fault) => E('div', { 'class': 'alert-message warning' }, [ fault.message ]));
}

return view.extend({
	load: () => Promise.all([ fs.exec('/usr/libexec/luci-warren', [ 'show' ]).catch(() => ({})), uci.load('warren') ]),

	render: function([ shown ]) {
		const hasRooms = !shown.stdout?.startsWith('{"cmd":"noRooms"}');
		/* What a larger build has left stays visible, so that the user can remove it. */
		const isOffered = ([ , name ]) => hasRooms || !NEEDS_ROOMS.test(name) || (uci.get('warren', 'main', name) ?? '0') !== '0';
		const map = new form.Map('warren', 'warren', _('Connects machines behind routers, without a server.'));
		const section = map.section(form.NamedSection, 'main', 'warren');
		for (const [ tab, title, options ] of TABS) {
			section.tab(tab, title);
			options.filter(isOffered).forEach((option) => add(section, tab, option));
		}
		const faults = warnings(shown.stdout);
		/* The form replaces its own element when it saves, so the warnings stand beside it. */
		return faults.length ? map.render().then((options) => E('div', {}, [ ...faults, options ])) : map.render();
	}
});
