# Wiber on Kubernetes: see docs/kubernetes.md. Create the Secret "wiber" first.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
images:
  - name: wiber
    newName: registry.example.com/wiber   # your image
    newTag: "1"
resources:
  - nodes.yaml
  - page.yaml
configMapGenerator:
  - name: wiber
    files: [cluster.yaml]
    # The name stays the same, so a change reaches the running Pods instead of replacing them.
    options: {disableNameSuffixHash: true}
