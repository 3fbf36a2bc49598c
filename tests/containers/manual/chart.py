"""Installs the chart on a real Kubernetes API server with its controllers. There is no kubelet, so no pod runs."""

from __future__ import annotations

import json
import secrets
import subprocess
from typing import Any

import pytest

from tests.containers.release import CHART, IMAGE_OPTION, render
from tests.containers.runtime import GATEWAY, Engine
from tests.fault.machine.sandbox import command
from tests.live.daemons import wait_until

pytestmark = pytest.mark.timeout(600, func_only=True)


def get(*arguments: str) -> dict[str, Any]:
    return json.loads(command("kubectl", "get", "--output=json", *arguments))


def install(*settings: str) -> None:
    command("helm", "upgrade", "--install", "dsdb", CHART, IMAGE_OPTION, *(f"--set={one}" for one in settings))


@pytest.fixture
def kubernetes(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    work, token = engine.work, secrets.token_hex()
    monkeypatch.setenv("HOME", str(work))
    monkeypatch.setenv("KUBECONFIG", f"{work}/kubeconfig")
    (work / "tokens").write_text(f"{token},test,1,system:masters\n")
    command("openssl", "genrsa", "-out", f"{work}/key", "2048")
    engine.spawn("etcd", f"--data-dir={work}/etcd", "--unsafe-no-fsync")
    engine.spawn(
        "kube-apiserver",
        "--etcd-servers=http://127.0.0.1:2379",
        f"--advertise-address={GATEWAY}",
        f"--cert-dir={work}",
        f"--token-auth-file={work}/tokens",
        f"--service-account-key-file={work}/key",
        f"--service-account-signing-key-file={work}/key",
        "--service-account-issuer=test",
        "--service-cluster-ip-range=10.78.0.0/24",
    )
    config = ("kubectl", "config")
    server = (f"--server=https://{GATEWAY}:6443", f"--certificate-authority={work}/apiserver.crt")
    command(*config, "set-cluster", "test", *server)
    command(*config, "set-credentials", "test", f"--token={token}")
    command(*config, "set-context", "test", "--cluster=test", "--user=test")
    command(*config, "use-context", "test")
    label = ["kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted"]
    wait_until(lambda: subprocess.run(label, capture_output=True).returncode == 0, "the API server is up", 120, 1)
    engine.spawn(
        "kube-controller-manager",
        f"--kubeconfig={work}/kubeconfig",
        "--controllers=statefulset,serviceaccount,disruption",
        "--leader-elect=false",
        "--secure-port=0",
    )


@pytest.mark.usefixtures("kubernetes")
def test_life_cycle_of_a_release() -> None:
    install()
    wait_until(lambda: len(get("pods")["items"]) == 3, "the restricted policy admits all pods", 90, 0.5)
    wait_until(lambda: get("pdb/dsdb")["status"]["desiredHealthy"] == 2, "the budget selects the pods", 60, 0.5)
    for name in ("dsdb", "dsdb-headless"):
        assert get("service", name)["spec"]["selector"].items() <= get("pod/dsdb-0")["metadata"]["labels"].items()
    assert get("service", get("pod/dsdb-0")["spec"]["subdomain"])["spec"]["publishNotReadyAddresses"]
    secret, template = get("secret/dsdb")["data"], get("statefulset/dsdb")["spec"]["template"]

    install("replicas=5")
    wait_until(lambda: len(get("pods")["items"]) == 5, "the new pods exist", 60, 0.5)
    assert get("statefulset/dsdb")["spec"]["template"] == template, "scaling must not restart pods"
    assert len(get("configmap/dsdb")["data"]["join"].split(",")) == 5

    install(
        "backup.destination=/backup,backup.existingClaim=backups,backup.credentialsSecret=s3,zoneField=spec.nodeName",
        "env.DSDB_HTTP_HTTPS_ENABLED=true,nodeSelector.disk=ssd,tolerations[0].operator=Exists,spread.zones=",
        "extraVolumes[0].name=tls,extraVolumes[0].secret.secretName=tls,imagePullSecrets[0].name=registry",
        "extraVolumeMounts[0].name=tls,extraVolumeMounts[0].mountPath=/tls,service.annotations.a=b,podAnnotations.a=b",
        "env.A.valueFrom.secretKeyRef.name=a,env.A.valueFrom.secretKeyRef.key=b,podLabels.a=b,enabled=true",
    )
    assert get("secret/dsdb")["data"] == secret

    for is_on, program in (("true", "sleep"), ("false", "dsdbd")):
        install(f"maintenance={is_on}")
        command("kubectl", "delete", "pod/dsdb-1")
        pods = wait_until(lambda: get("pods", "--field-selector=metadata.name=dsdb-1")["items"], "a new pod", 60, 0.5)
        (container,) = pods[0]["spec"]["containers"]
        assert (container["args"][0], "startupProbe" in container) == (program, program == "dsdbd")

    command("helm", "uninstall", "dsdb")
    install()
    assert get("secret/dsdb")["data"] == secret

    command("kubectl", "delete", "secret/dsdb")
    with pytest.raises(RuntimeError, match="restore the Secret"):
        install()
    install("existingSecret=custom")
    assert get("statefulset/dsdb")["spec"]["template"]["spec"]["volumes"][0]["secret"]["secretName"] == "custom"


@pytest.mark.parametrize(("setting", "scheme"), [("env=null", "HTTP"), ("env.DSDB_HTTP_HTTPS_ENABLED=Yes", "HTTPS")])
def test_probes_use_the_scheme_of_the_api(setting: str, scheme: str) -> None:
    (container,) = render(setting)["StatefulSet/dsdb"]["spec"]["template"]["spec"]["containers"]
    assert {container[f"{kind}Probe"]["httpGet"]["scheme"] for kind in ("startup", "liveness", "readiness")} == {scheme}


def test_lint() -> None:
    assert "0 chart(s) failed" in command("helm", "lint", "--strict", CHART, IMAGE_OPTION)


def test_service_monitor_selects_only_the_headless_service() -> None:
    objects = render("serviceMonitor.enabled=true")
    monitor, headless = objects["ServiceMonitor/dsdb"]["spec"], objects["Service/dsdb-headless"]
    selector = monitor["selector"]["matchLabels"].items()
    assert selector <= headless["metadata"]["labels"].items()
    assert not selector <= objects["Service/dsdb"]["metadata"]["labels"].items()
    assert monitor["endpoints"][0]["port"] in [port["name"] for port in headless["spec"]["ports"]]


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("image.repository=", "image.repository is required"),
        ("env.INFLUXDB_HTTP_HTTPS_ENABLED=true", "use the prefix DSDB_"),
        ("backup.destination=/backup/missing", "does not match pattern"),
        ("replicas=-1", "replicas"),
        ("replicaCount=5", "replicaCount"),
        ("backup.destination=/backup", "backup.existingClaim must be set"),
        ("backup.destination=/var/lib/dsdb", "does not match pattern"),
    ],
)
def test_invalid_values_are_rejected(setting: str, message: str) -> None:
    with pytest.raises(RuntimeError, match=f"(?si)Error: .*{message}"):
        render(setting)
