# An ordinary Cluster manifest; all settings are in manifests/samples/cluster-3.yaml.
#
# After "kubectl apply -k", a change of access takes effect within about a minute.
# Other changes need "kubectl rollout restart statefulset/wiber".
apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: default}
spec:
  # One line for each Pod of the StatefulSet. For Kafka clients in other namespaces,
  # write the hosts as wiber-0.wiber.NAMESPACE.svc.
  nodes:
    - {id: wiber-0, host: wiber-0.wiber, port: 9101}
    - {id: wiber-1, host: wiber-1.wiber, port: 9101}
    - {id: wiber-2, host: wiber-2.wiber, port: 9101}
  # Clients and their permissions. "wiberctl password NAME" prints a password.
  access:
    - {name: billing, write: 'orders.*'}
  # A folder inside the volume, because a node refuses a data root that every user can write to,
  # and some storage classes create volumes like that.
  dataRoot: /data/wiber
  memory: 1GiB                  # keep the resources in nodes.yaml in step
  terminationGracePeriod: 60s   # the same as terminationGracePeriodSeconds in nodes.yaml
