"""The members of a StatefulSet on the rig's first node, and a writer whose writes are checked."""
import json
import re
import shlex

from harness import ROOT, expect, until
from manual import EXAMPLE, Page
from rig import PATIENCE_S, Rig
from sites import A

ISSUE = re.search(r"^issue\(\).*?^\)\n", Page("running").block(EXAMPLE), re.M | re.S)[0]
# The pause only limits the load; await_a_write() and check() wait for the results.
WRITER = """while [ -e writing ]; do
    key=written/$(date +%s%N)
    if {ctl} $(cat endpoints) put $key $key --command-timeout 20s
    then echo $key >>acknowledged; else echo $key >>failed; fi
    sleep 0.5
done"""
FETCH_FILES = """for file in ca.crt {stem}.crt {stem}.key; do
    kubectl get secret {secret} -o json | jq -r ".data[\\"$file\\"]" |
        base64 -d >${{file/{stem}/own}}
done"""


def one_node(folder):
    """Returns a rig whose own store is upstream's. The source's doc/ is in the home directory."""
    rig = Rig(folder, (A,))
    rig.run("""cat >kubeadm.yaml <<EOF
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
EOF""", A)
    rig.init()
    rig.serve_applications(volume_count=60)
    rig.run(f"ln -s {ROOT}/doc .", A)
    return rig


class Members:
    """The writer has a directory of the StatefulSet's name, with its certificate and record."""

    namespace = "default"
    credentials = "--cert own.crt --key own.key"

    def __init__(self, rig, page, name="etcd", count=3):
        self.rig, self.page, self.name, self.count = rig, page, name, count
        self.saved = None  # the writes that backup.db has

    @property
    def pods(self):
        return [f"{self.name}-{n}" for n in range(self.count)]

    def url(self, pod, port=2379):
        return f"https://{pod}.{self.name}.{self.namespace}.svc.cluster.local:{port}"

    @property
    def client(self) -> str:
        return f"etcd-ctl --cacert ca.crt {self.credentials} --endpoints"

    def ctl(self, *pods):
        return f"{self.client} {','.join(map(self.url, pods or self.pods))}"

    def at_home(self, script):
        return f"mkdir -p ~/{self.name}.writer; cd ~/{self.name}.writer\n{script}"

    def run(self, script):
        return self.rig.run(self.at_home(script), A)

    def eventually(self, script):
        return self.rig.eventually(self.at_home(script))

    def blocks(self, *blocks):
        first = self.page.block("Operating the cluster").replace("name=etcd", f"name={self.name}")
        return ISSUE, first, *blocks

    def follow(self, *blocks):
        return self.rig.paste(A, *self.blocks(*blocks))

    def take_certificate(self, secret, stem):
        self.run(FETCH_FILES.format(secret=secret, stem=stem))

    def acknowledged(self):
        return set(self.run("touch acknowledged; cat acknowledged").split())

    def failures(self) -> list[str]:
        return self.run("touch failed; cat failed").split()

    def background(self, flag: str, script: str) -> None:
        """The script runs while the file `flag` exists."""
        self.run(f"touch {flag}; setsid flock {flag}.lock bash -c {shlex.quote(script)} "
                 f"</dev/null >>{flag}.log 2>&1 &")

    def end(self, flag: str) -> None:
        self.run(f"rm {flag}; flock {flag}.lock true")

    def give_endpoints(self, count: int) -> None:
        """The writer's next call goes to that many members."""
        self.count = count
        self.run(f"echo {','.join(map(self.url, self.pods))} >next; mv next endpoints")

    def write(self):
        """Starts the writer, and returns once it has succeeded."""
        self.give_endpoints(self.count)
        self.background("writing", WRITER.format(ctl=self.client))
        self.await_a_write()

    def await_a_write(self):
        before = self.acknowledged()
        until(lambda: self.acknowledged() - before, "a write", PATIENCE_S, pause_s=1)

    def pause(self):
        self.end("writing")
        return self.check()

    def check(self):
        """Every member must have every acknowledged write. Returns all that they have."""
        self.eventually(f"kubectl rollout status statefulset {self.name} --timeout 1m")
        acknowledged, seen = self.acknowledged(), set()
        for pod in self.pods:
            lines = self.eventually(f"{self.ctl(pod)} get written/ --prefix").split()
            expect(lines[::2], lines[1::2], "keys and values")
            expect(acknowledged - set(lines), set(), f"acknowledged writes that {pod} lacks")
            seen |= set(lines)
        until(lambda: sorted(self.voters()) == self.pods, "all vote", PATIENCE_S, pause_s=2)
        return seen

    def voters(self):
        listed = json.loads(self.eventually(f"{self.ctl()} member list -w json"))
        return {m.get("name", ""): m["ID"] for m in listed["members"] if not m.get("isLearner")}

    def processes(self):
        """Returns what changes for a pod when its member restarts."""
        found = {pod: self.rig.get("pod", pod, "-n", self.namespace) for pod in self.pods}
        return {pod: each["status"]["containerStatuses"][0]["containerID"]
                for pod, each in found.items()}

    def delete_pods(self, *pods: str, flags: str = "") -> None:
        """kubectl's own wait can miss the deletion, and then waits for that of the successor."""
        uids = "-o jsonpath={..metadata.uid}"
        old = set(self.run(f"kubectl get pod {' '.join(pods)} {uids}").split())
        self.run(f"kubectl delete pod {' '.join(pods)} --wait=false {flags}")
        until(lambda: old.isdisjoint(self.eventually(f"kubectl get pod {uids}").split()),
              "the pods are gone", PATIENCE_S, pause_s=1)

    def lose_volumes(self, *pods):
        """Each pod is killed, and comes back with a new claim."""
        claims = " ".join(f"data-{pod}" for pod in pods)
        names = "|".join(pods)
        self.run(f"""kubectl delete pvc {claims} --wait=false
                 for pid in $(pgrep -f '^etcd --name=({names}) .*[.]{self.namespace}[.]svc'); do
                     kill -STOP $pid
                 done""")
        self.delete_pods(*pods, flags="--grace-period 1")

    def lose_all_volumes(self) -> None:
        """Returns once every pod has refused to bootstrap a cluster."""
        self.eventually(f"kubectl get configmap {self.name}-mark")
        self.lose_volumes(*self.pods)
        for pod in self.pods:
            self.eventually(f"kubectl logs {pod} | grep 'no pod has data, but the cluster has'")
