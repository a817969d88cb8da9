"""Whether the files here agree with each other, where no schema says so and no test runs them.

agreement.py RENDERED    the manifests of this folder, as kustomize renders them

Prints what does not agree; exit code 1.
"""

import json
import pathlib
import sys

import yaml

HERE = pathlib.Path(__file__).resolve().parent


def load(path):
    with open(HERE / path, encoding="utf-8") as file:
        return list(yaml.safe_load_all(file))


def selects(selector, labels):
    """Whether a label selector of Kubernetes matches the labels of a pod."""
    def holds(term):
        value = labels.get(term["key"])
        is_listed = value in term.get("values", [])
        return {"In": is_listed, "NotIn": not is_listed, "Exists": value is not None,
                "DoesNotExist": value is None}[term["operator"]]

    terms = selector.get("matchExpressions", [])
    return selector.get("matchLabels", {}).items() <= labels.items() and all(map(holds, terms))


def main():
    resources = {(one["kind"], one["metadata"]["name"]): one for one in load(pathlib.Path(sys.argv[1]).resolve())}
    nodes, service = resources["StatefulSet", "warren"], resources["Service", "warren"]
    pod = nodes["spec"]["template"]
    container, = pod["spec"]["containers"]
    worker = resources["Deployment", "warren-worker"]["spec"]["template"]
    added, = worker["spec"]["containers"]
    domain = f"warren.{nodes['metadata']['namespace']}.svc.cluster.local"
    bootstraps = {word.replace("$(NAMESPACE)", nodes["metadata"]["namespace"]).split("/")[2]
                  for word in container["args"] if word.startswith("--bootstrap=")}
    found = load("k8s/prometheus.yml")[0]["scrape_configs"][0]["dns_sd_configs"][0]["names"]
    monitor, = load("../../cross/kubernetes/pod-monitor.yaml")
    cluster, = load("k8s/k3d.yaml")
    policy = resources["NetworkPolicy", "warren"]["spec"]
    prometheus = resources["Deployment", "prometheus"]["spec"]["template"]["metadata"]["labels"]
    grafana = load("compose/compose.yml")[0]["services"]["grafana"]
    mounts = [volume.split(":") for volume in grafana["volumes"]]
    provider = load("grafana/dashboards.yml")[0]["providers"][0]
    source = load("grafana/datasource.yml")[0]["datasources"][0]
    dashboard = json.loads((HERE / "grafana/warren.json").read_text(encoding="utf-8"))
    budgets = [one["spec"] for (kind, _), one in resources.items() if kind == "PodDisruptionBudget"]
    claims = {
        "one disruption budget has the nodes, and no waiting worker can use one up":
            [sum(selects(budget["selector"], one["metadata"]["labels"]) for budget in budgets)
             for one in (pod, worker)] == [1, 0],
        "a drain may evict a single node, and any that is not ready":
            all(budget.get("maxUnavailable") == 1 and budget.get("unhealthyPodEvictionPolicy") == "AlwaysAllow"
                for budget in budgets),
        "the study has 67 nodes on 7 agents": (nodes["spec"]["replicas"], cluster["agents"]) == (67, 7),
        "nodes meet at the first pod and at the service": bootstraps == {f"warren-0.{domain}", domain},
        "workers have the nodes' labels": pod["metadata"]["labels"].items() < worker["metadata"]["labels"].items(),
        "workers only add to the arguments and mounts of the nodes":
            all(all(one in added[key] for one in value) if key in ("args", "volumeMounts") else added[key] == value
                for key, value in container.items()),
        "Prometheus looks for the headless service": found == [f"_metrics._tcp.{domain}"],
        "the service, the policy and the PodMonitor select the nodes":
            service["spec"]["selector"] == policy["podSelector"]["matchLabels"]
            == monitor["spec"]["selector"]["matchLabels"] == pod["metadata"]["labels"],
        "the PodMonitor names a port of the nodes":
            monitor["spec"]["podMetricsEndpoints"][0]["port"] in {port["name"] for port in container["ports"]},
        "the policy lets this Prometheus in":
            any(one.get("podSelector", {}).get("matchLabels") == prometheus for rule in policy["ingress"]
                for one in rule["from"]),
        "the dashboard is where Grafana looks":
            any(inside.startswith(provider["options"]["path"] + "/") for _, inside, *_ in mounts),
        "files that Grafana's container mounts are there":
            all((HERE / "compose" / outside).is_file() for outside, *_ in mounts),
        "Grafana's Prometheus has a service": source["url"] == "http://prometheus:9090",
        "the dashboard has panels": len(dashboard["panels"]) > 10,
    }
    wrong = [claim for claim, holds in claims.items() if not holds]
    for claim in wrong:
        print(f"not so: {claim}", file=sys.stderr)
    print(f"{len(claims) - len(wrong)} of {len(claims)} agreements hold")
    sys.exit(bool(wrong))


main()
