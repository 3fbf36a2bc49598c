"""Runs the pods of the rendered chart, in place of a kubelet."""

from __future__ import annotations

import base64
import os
import re
import signal
from pathlib import Path
from typing import Any

import yaml

from tests.containers.clients import Client
from tests.containers.runtime import Container, Engine, Spec
from tests.fault.machine.sandbox import ROOT, command
from tests.live.daemons import wait_until

CHART = str(ROOT / "packaging/helm/dsdb")
IMAGE_OPTION = "--set=image.repository=localhost/dsdb"


def render(*settings: str) -> dict[str, Any]:
    """Return the chart's objects by "Kind/name"."""
    options = [IMAGE_OPTION, "--namespace=default", *(f"--set={setting}" for setting in settings)]
    objects = yaml.safe_load_all(command("helm", "template", "dsdb", CHART, *options))
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in objects if one}


class Release:
    """The running pods by ordinal, and the volumes by claim name. ``zones`` holds the zone label of each ordinal."""

    def __init__(self, engine: Engine, *settings: str) -> None:
        self.engine, self._settings = engine, ("database=metrics", *settings)
        self.pods: dict[int, Container] = {}
        self.claims: dict[str, Path] = {}
        self.zones: dict[int, str] = {}
        self.upgrade()
        data = self._objects["Secret/dsdb"]["data"]
        self.secrets = {"dsdb": {key: base64.b64decode(value).decode() for key, value in data.items()}}

    def upgrade(self, *settings: str) -> None:
        self._objects = render(*self._settings, *settings)
        self.stateful_set = self._objects["StatefulSet/dsdb"]["spec"]
        self._pod = self.stateful_set["template"]["spec"]
        (self._container,) = self._pod["containers"]

    def _environment(self, ordinal: int) -> dict[str, str]:
        fields = {
            "metadata.name": f"dsdb-{ordinal}",
            "metadata.labels['topology.kubernetes.io/zone']": self.zones.get(ordinal, ""),
        }
        env: dict[str, str] = {}
        for source in self._container.get("envFrom", []):
            env |= self.secrets[source["secretRef"]["name"]]
        for entry in self._container["env"]:
            if "value" in entry:
                value = re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], entry["value"])
            elif reference := entry["valueFrom"].get("configMapKeyRef"):
                value = self._objects[f"ConfigMap/{reference['name']}"]["data"][reference["key"]]
            else:
                value = fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
            env[entry["name"]] = value
        return env

    def _claim(self, name: str) -> Path:
        if name not in self.claims:
            path = self.claims[name] = self.engine.directory(name)
            (path / "lost+found").mkdir(0o700)
            os.chown(path, 0, self._pod["securityContext"]["fsGroup"])
            path.chmod(0o2775)
        return self.claims[name]

    def _secret_volume(self, name: str) -> Path:
        path = self.engine.directory("secret")
        (path / "..version").mkdir()
        (path / "..data").symlink_to("..version")
        for key, value in self.secrets[name].items():
            (path / "..data" / key).write_text(value)
            (path / key).symlink_to(f"..data/{key}")
        return path

    def spec(self, ordinal: int) -> Spec:
        memory = self._container["resources"]["limits"]["memory"]
        spec = Spec(
            f"dsdb-{ordinal}.{self.stateful_set['serviceName']}.default.svc.cluster.local",
            self._environment(ordinal),
            args=self._container["args"],
            user="{runAsUser}:{runAsGroup}".format_map(self._pod["securityContext"]),
            memory_bytes=int(memory[:-2]) << {"Mi": 20, "Gi": 30}[memory[-2:]],
        )
        volumes = {volume["name"]: volume for volume in self._pod["volumes"]}
        for template in self.stateful_set["volumeClaimTemplates"]:
            name = template["metadata"]["name"]
            volumes[name] = {"persistentVolumeClaim": {"claimName": f"{name}-dsdb-{ordinal}"}}
        for mount in self._container["volumeMounts"]:
            volume = volumes[mount["name"]]
            if "secret" in volume:
                spec.read_only_mounts[mount["mountPath"]] = self._secret_volume(volume["secret"]["secretName"])
            else:
                spec.mounts[mount["mountPath"]] = self._claim(volume["persistentVolumeClaim"]["claimName"])
        return spec

    def start(self, ordinal: int, number: int = 0, *, publish: bool = True) -> Container:
        self.pods[ordinal] = self.engine.run(self.spec(ordinal), number, publish=publish)
        return self.pods[ordinal]

    def start_all(self) -> Release:
        for ordinal in set(range(self.stateful_set["replicas"])) - set(self.pods):
            self.start(ordinal)
        self.wait_until_ready()
        self.client(self.pods[0]).wait_for_replication_factor(min(3, len(self.pods)))
        self.wait_until_healthy()
        return self

    def delete(self, ordinal: int) -> Container:
        """Remove a pod from the Service, run its preStop hook, and stop it."""
        pod = self.pods.pop(ordinal)
        pod.execute(*self._container["lifecycle"]["preStop"]["exec"]["command"]).check_returncode()
        assert pod.stop() == 0, pod.log
        self.engine.disconnect(pod)
        return pod

    def crash(self, ordinal: int) -> Container:
        """Kill a pod as if its host had lost power, so that its peers see no closed connections."""
        pod = self.pods.pop(ordinal)
        self.engine.disconnect(pod)
        pod.stop(signal.SIGKILL)
        return pod

    def passes(self, pod: Container, kind: str) -> bool:
        probe = self._container[f"{kind}Probe"]
        ports = {port["name"]: port["containerPort"] for port in self._container["ports"]}
        client = Client(pod.ip, port=ports[probe["httpGet"]["port"]], timeout_s=probe["timeoutSeconds"])
        return 200 <= client.request(probe["httpGet"]["path"])[0] < 400

    def client(self, pod: Container) -> Client:
        return Client(pod.ip, self.secrets["dsdb"]["admin-password"])

    def endpoints(self) -> list[Client]:
        return [self.client(pod) for pod in list(self.pods.values()) if self.passes(pod, "readiness")]

    def wait_until_ready(self) -> None:
        def are_ready() -> bool:
            for pod in self.pods.values():
                assert pod.process.poll() is None, pod.log
            return len(self.endpoints()) == len(self.pods)

        wait_until(are_ready, "all pods are ready", 90)

    def wait_until_healthy(self) -> None:
        pod = self.pods[min(self.pods)]
        try:
            wait_until(lambda: pod.execute("dsdb", "status").returncode == 0, "dsdb status passes", 120, 0.5)
        except AssertionError as error:
            status = pod.execute("dsdb", "status")
            error.add_note(status.stdout + status.stderr)
            raise
