apiVersion: wiber.dev/v1alpha1
kind: TopicList
items:
  - apiVersion: wiber.dev/v1alpha1
    kind: Topic
    metadata:
      name: invoices
      namespace: default
      uid: "1"
      generation: 1
      resourceVersion: "17633223511170641925"
      creationTimestamp: "2026-12-26T15:43:11Z"
    spec:
      partitions: 1
      retention:
        age: 0s
        bytes: 0
        messages: 0
      dedupWindow: 2m
      maxMessageBytes: 1048576
      deletionPolicy: Retain
  - apiVersion: wiber.dev/v1alpha1
    kind: Topic
    metadata:
      name: lab
      namespace: default
      uid: "2"
      generation: 1
      resourceVersion: "7010824780627146380"
      creationTimestamp: "2026-12-26T15:43:11Z"
    spec:
      partitions: 3
      retention:
        age: 0s
        bytes: 0
        messages: 0
      dedupWindow: 2m
      maxMessageBytes: 1048576
      deletionPolicy: Retain
