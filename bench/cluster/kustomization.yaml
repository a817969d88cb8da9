# cross/kubernetes with 67 nodes in a room of their own, Prometheus and Grafana: kubectl apply -k bench/cluster
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: warren-study
resources:
  - ../../cross/kubernetes
  - k8s/namespace.yaml
  - k8s/prometheus.yaml
  - k8s/grafana.yaml
replicas:
  - name: warren
    count: 67
  - name: warren-worker
    count: 0
configMapGenerator:
  - name: warren
    behavior: merge
    files:
      - k8s/warren.conf
  - name: prometheus
    files:
      - prometheus.yml=k8s/prometheus.yml
      - alerts.yml
  - name: grafana-provisioning
    files:
      - grafana/datasource.yml
      - grafana/dashboards.yml
  - name: grafana-dashboards
    files:
      - grafana/warren.json
