# A topic that keeps only the newest message of each key. All settings but the policy have
# their default values.
apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: prices, namespace: default}
spec:
  compaction:
    policy: Compact             # Compact | CompactAndExpire | None
    minLag: 0s                  # how long a replaced message is kept
    keepTombstones: 24h         # how long a null value is kept after it was first cleaned
    dirtyPercent: 50            # a partition is cleaned when this share of it is uncleaned,
    interval: 1h                # and that part has 8 MiB or is this old
