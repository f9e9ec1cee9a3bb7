# The nodes. Each Pod has the name of its node, as in the nodeTemplate of cluster.yaml.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: wiber
spec:
  serviceName: wiber
  replicas: 3                     # the number of nodes; "kubectl apply" returns to it after "kubectl scale"
  podManagementPolicy: Parallel   # no node is ready until all have started and formed the cluster
  selector:
    matchLabels: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: node}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false   # variables named after Services could be mistaken for settings
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor   # do not count machines that cannot run these Pods
          labelSelector:
            matchLabels: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: node}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: node}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: node
          image: wiber
          args: [node, --id, $(POD_NAME), --config, /etc/wiber/config/cluster.yaml]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: WIBER_KEY_FILE, value: /etc/wiber/secret/key}
            - {name: WIBER_ALLOWED_HOSTS, value: wiber}    # the name of the Service
            - {name: WIBER_NODES, value: "127.0.0.1:9101"} # for kubectl exec wiber-0 -- /wiberctl pub …
          ports:
            - {name: text, containerPort: 9101}
            - {name: peer, containerPort: 9201}
            - {name: peer-udp, containerPort: 9201, protocol: UDP}
            - {name: http, containerPort: 9301}
            - {name: kafka, containerPort: 9401}
          # A node opens its ports when its name resolves to the Pod's address, which may take a while.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 180
          # /healthz fails after livenessTimeout without progress. It does not depend on other nodes.
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 2   # a hung node cannot drain
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          # After a scale-down, the nodes must learn who leaves before those nodes get SIGTERM.
          lifecycle:
            preStop:
              sleep: {seconds: 3}
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 1536Mi}   # above memory in cluster.yaml, which is not a hard limit
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/wiber/config, readOnly: true}
            - {name: secret, mountPath: /etc/wiber/secret, readOnly: true}
      volumes:
        - name: config
          configMap: {name: wiber}
        - name: secret
          secret: {secretName: wiber, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
# The names of the nodes, such as wiber-0.wiber. The name wiber resolves to all of them.
apiVersion: v1
kind: Service
metadata:
  name: wiber
spec:
  clusterIP: None
  publishNotReadyAddresses: true   # nodes must find each other to become ready
  selector: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: node}
  ports:
    - {name: text, port: 9101}
    - {name: http, port: 9301}
    - {name: kafka, port: 9401}
---
# "kubectl drain" evicts one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: wiber
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: node}
