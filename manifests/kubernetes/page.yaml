# The controller, with the page and the HTTP gateway. It only observes the nodes, which do not need it.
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
      automountServiceAccountToken: false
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
          args: [controller, -f, /etc/wiber/config/cluster.yaml, --listen, ":8080", --state, /state/controller]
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
