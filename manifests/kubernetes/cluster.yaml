# An ordinary Cluster manifest; all settings are in manifests/samples/cluster-3.yaml.
#
# After "kubectl apply -k", a change of access takes effect within about a minute.
# Other changes need "kubectl rollout restart statefulset/wiber".
apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: default}
spec:
  # The number of Pods that form the cluster. Leave it unchanged afterwards: the cluster
  # follows the replicas of the StatefulSet.
  replicas: 3
  nodeTemplate:
    id: wiber-{ordinal}
    # For Kafka clients in other namespaces, write wiber-{ordinal}.wiber.NAMESPACE.svc.
    host: wiber-{ordinal}.wiber
    port: 9101
  # Clients and their permissions. "wiberctl password NAME" prints a password.
  access:
    - {name: billing, write: 'orders.*'}
  # A folder inside the volume, because a node refuses a data root that every user can write to,
  # and some storage classes create volumes like that.
  dataRoot: /data/wiber
  memory: 1GiB                  # keep the resources in nodes.yaml in step
  terminationGracePeriod: 60s   # the same as terminationGracePeriodSeconds in nodes.yaml
