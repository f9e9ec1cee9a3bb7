apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: invoices, namespace: default}
spec:
  partitions: 1
  retention: {age: 0s, bytes: 0, messages: 0}
  dedupWindow: 2m
  maxMessageBytes: 1048576
  deletionPolicy: Retain
