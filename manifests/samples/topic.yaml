# A topic with one partition and the default settings. The first message creates such a
# topic automatically; create it from a file to use other settings.
apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: invoices, namespace: default}    # namespace: the cluster's name; optional if there is only one cluster
spec:
  partitions: 1                 # can only grow
  dedupWindow: 10m              # minimum time for which message ids are remembered
  maxMessageBytes: 1048576      # payload + key + headers
  deletionPolicy: Retain        # Retain | Delete
  retention: {}                 # {age: 7d, bytes: 10GB, messages: 1000000}, each per partition; each omitted limit is the cluster's
