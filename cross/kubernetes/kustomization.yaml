# warren in a cluster: kubectl apply --kustomize cross/kubernetes
# docs/guides/cluster.md says how to make the room and its Secret.
#
# To change it, write a kustomization.yaml of your own with this folder in `resources`, and there `images`, `replicas`,
# `namespace`, and a `configMapGenerator` that merges another warren.conf into this one; bench/cluster does so. Its pods
# start again one by one when warren.conf changes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - nodes.yaml
  - workers.yaml
  - network-policy.yaml
configMapGenerator:
  - name: warren
    files: [warren.conf]
