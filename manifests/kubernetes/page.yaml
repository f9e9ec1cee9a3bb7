# The controller, with the page and the HTTP gateway. It observes the nodes, and tells them when
# the StatefulSet is scaled. They do not need it for anything else.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: wiber-page
spec:
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: page}
  template:
    metadata:
      labels: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: page}
    spec:
      serviceAccountName: wiber-page
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: controller
          image: wiber
          args: [controller, -f, /etc/wiber/config/cluster.yaml, --statefulset, wiber, --listen, ":8080", --state, /state/controller]
          env:
            - {name: WIBER_KEY_FILE, value: /etc/wiber/secret/key}
            - {name: WIBER_ALLOWED_HOSTS, value: wiber-page}   # the name of the Service
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 512Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /state}
            - {name: config, mountPath: /etc/wiber/config, readOnly: true}
            - {name: secret, mountPath: /etc/wiber/secret, readOnly: true}
      volumes:
        - name: state   # events and the history of throughput; lost with the Pod
          emptyDir: {}
        - name: config
          configMap: {name: wiber}
        - name: secret
          secret: {secretName: wiber, defaultMode: 0440}
---
# For HTTP clients: https://wiber-page:8080, with a password.
apiVersion: v1
kind: Service
metadata:
  name: wiber-page
spec:
  selector: {app.kubernetes.io/name: wiber, app.kubernetes.io/component: page}
  ports:
    - {name: http, port: 8080}
---
# The controller may read the replica count of the nodes' StatefulSet, and nothing else.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: wiber-page
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: wiber-page
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [wiber]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: wiber-page
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: wiber-page}
subjects:
  - {kind: ServiceAccount, name: wiber-page}
