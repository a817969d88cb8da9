"""The modules of the scripts in bench/. The lab that they run in is `pylab`, in tests/system.

bus              the scenes of `bench/bus`, and their clients
table            the features, ways and clients of `bench/table`
sites            the servers of warren, NATS and zenoh at each site, for `bench/bus` and `bench/table`
counting         counts instructions under qemu, for `bench/profile` and the scripts in bench/emulated
fleet_systems    the systems that `bench/fleet` compares
nats_client      a program that `bench/pipe` starts
publish_client   a program that `bench/publish` starts
"""
