# The built-in cluster: three nodes on this machine. "wiberctl up" applies this file
# if no other file is given, and "wiberctl node --id n1" reads it.
#
# This is the short form: the spec of a Cluster named "default". You can add any other
# field of the spec; manifests/samples/cluster-3.yaml shows them.
#
# port is the client port: run "nc 127.0.0.1 9101" and type HELP. The peer port is
# port+100, the HTTP port is port+200, and the port for Kafka clients is port+300.
nodes:
  - {id: n1, host: 127.0.0.1, port: 9101}
  - {id: n2, host: 127.0.0.1, port: 9102}
  - {id: n3, host: 127.0.0.1, port: 9103}
