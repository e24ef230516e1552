"""The chart under a reconciler, with passwords, without client certificates, and with S3."""
import json
import os
import re
import shlex

import yaml
from applications import BY_VALUES, PASSWORDS, TWO, back_up, lose_a_volume
from harness import Skip, Tap, expect, expect_in, until
from manual import Page, text_of
from members import Members, one_node
from rig import OURS, PATIENCE_S, Rig, follow, release_tag
from sites import A

RCLONE = "registry.example.org/rclone:1"
S3 = {"RCLONE_S3_PROVIDER": "SeaweedFS", "RCLONE_S3_ENDPOINT": f"http://{A}:8333",
      "RCLONE_S3_ACCESS_KEY_ID": "tester", "RCLONE_S3_SECRET_ACCESS_KEY": "not a secret"}
# Like Argo CD, it applies the manifests again and again, and prunes what they no longer have. It
# gives a rendering up after five retries.
RECONCILER = """rm -f tried.yaml
while [ -e reconciling ]; do
    cmp -s rendered.yaml tried.yaml || { cp rendered.yaml tried.yaml; failures=0; }
    if [ $failures -le 5 ]; then
        kubectl apply -f tried.yaml --prune -l app.kubernetes.io/instance=etcd \\
            --prune-allowlist apps/v1/Deployment --prune-allowlist batch/v1/Job &&
            failures=0 || failures=$((failures + 1))
    fi
    sleep 3
done"""
# A JSON client with a password. It records every response that it gets to a read of one key.
READER = """post() {{ curl -sSf -m 5 --cacert ca.crt $url/v3/"$@"; }}
while [ -e reading ]; do
    for url in {urls}; do
        post kv/range -d '{{"key": "bWFyaw=="}}' >>anonymous
        token=$(post auth/authenticate -d '{{"name": "root", "password": "'$(cat password)'"}}' |
            jq -er .token) &&
        post kv/range -H "Authorization: $token" -d '{{"key": "bWFyaw=="}}' |
            jq -r '.kvs[0].value // "empty"' >>reads
    done
    sleep 2
done"""
QUOTA = "requests.cpu=8,requests.memory=64Gi,limits.memory=64Gi"


def s3_program(name: str) -> str:
    path = os.path.join(os.environ.get("S3_PROGRAMS", ""), name)
    if not os.environ.get("S3_PROGRAMS") or not os.path.exists(path):
        raise Skip(f"needs {name} in S3_PROGRAMS")
    return os.path.abspath(path)


def values_of(heading: str, *changes: tuple[str, str]) -> dict:
    """Returns the values that the page shows under a heading."""
    text = re.search(rf"^### {heading}\n.*?```yaml\n(.*?)```", text_of("kubernetes"),
                     re.M | re.S)[1]
    for old, new in (("rclone/rclone:1", RCLONE), *changes):
        text = re.sub(old, new, text)
    return yaml.safe_load(text)


class Reconciled(Members):
    credentials = "--user root --password-file password"

    def __init__(self, rig: Rig, page: Page) -> None:
        super().__init__(rig, page)
        self.file = ""  # the backup in S3
        self.values = {"image": {"repository": OURS}, "networkPolicy": {"enabled": True},
                       "service": {"enabled": True},
                       "resources": {"requests": {"cpu": "10m", "memory": "100Mi"}},
                       **values_of(PASSWORDS), **values_of("Backups off the cluster")}

    def enter(self, namespace: str) -> None:
        self.namespace = namespace
        literals = shlex.join(f"--from-literal={name}={value}" for name, value in S3.items())
        self.run(f"""kubectl create namespace {namespace}
            kubectl config set-context --current --namespace {namespace}
            kubectl create quota quota --hard {QUOTA}
            kubectl create secret generic s3 {literals}""")

    def commit(self, **changes: object) -> None:
        self.values |= changes
        self.run(f"""helm template etcd ~/doc/packaging/chart --skip-tests -n {self.namespace} \\
            -f - >next.yaml <<<{shlex.quote(json.dumps(self.values))}
            mv next.yaml rendered.yaml""")

    def deploy(self, **changes: object) -> None:
        self.commit(**changes)
        self.background("reconciling", RECONCILER)
        self.eventually("kubectl get secret etcd-tls")
        self.take_certificate("etcd-client", "client")
        self.background("reading", READER.format(urls=" ".join(map(self.url, self.pods))))

    def expect_reads(self) -> None:
        """The reader gets the mark again, and has never got anything else."""
        count = self.run("touch reads; wc -l <reads").strip()
        self.eventually(f"[ $(wc -l <reads) -gt {count} ]")
        expect(set(self.run("cat reads").split()), {"aGVyZQ=="}, "what the JSON client has read")
        expect(self.run("cat anonymous"), "", "responses without a password")


def serve_s3(m: Reconciled) -> None:
    m.rig.images.add(RCLONE.split("/")[1], s3_program("rclone"))
    identity = {"name": "tester", "actions": ["Admin", "Read", "Write", "List"], "credentials": [
        {"accessKey": S3["RCLONE_S3_ACCESS_KEY_ID"],
         "secretKey": S3["RCLONE_S3_SECRET_ACCESS_KEY"]}]}
    m.rig.write(A, "s3.json", json.dumps({"identities": [identity]}))
    # It puts sockets into /tmp, which a node cannot write to.
    m.run(f"""install -D ~/s3.json {s3_program("weed")} -t /var/lib/s3; cd /var/lib/s3
        setsid unshare --mount sh -c 'mount -t tmpfs none /tmp && exec "$@"' - ./weed server \\
            -dir . -ip {A} -s3 -s3.config s3.json -master.telemetry=false \\
            -master.volumeSizeLimitMB 64 -volume.minFreeSpace 0 \\
            </dev/null >/var/log/s3.log 2>&1 &""")


def install_with_a_typo(m: Reconciled) -> None:
    m.enter("first")
    m.rig.paste(A, m.page.block(PASSWORDS))
    m.run("kubectl get secret etcd-auth -o json | jq '.metadata |= {name}' >auth.json\n"
          "jq -r .data.password auth.json | base64 -d >password")
    m.deploy(settings={"ETCD_MEMORY_LIMIT": "atuo"})
    m.eventually("kubectl logs etcd-0 | grep atuo")
    authority = m.run("cat ca.crt")
    m.commit(settings={})
    m.eventually(f"{m.ctl()} put mark here")
    m.write()
    m.check()
    m.run("sed -i '/empty/d' reads")  # from before the put
    m.expect_reads()
    m.take_certificate("etcd-client", "client")
    expect(m.run("cat ca.crt"), authority, "the CA after another rendering")
    expect(m.rig.get("pvc", "etcd-backups")["status"]["phase"], "Bound")
    expect_in("root", m.run("kubectl exec etcd-0 -- etcdctl user list"))


def roll_under_a_lock(m: Reconciled) -> None:
    m.run(f"setsid {m.ctl()} lock held --ttl 30 -- sh -c 'echo $PPID >holder; exec sleep infinity' "
          "</dev/null >lock.log 2>&1 &")
    m.eventually("test -s holder")
    held = m.eventually(f"{m.ctl()} get held/ --prefix --keys-only")
    m.commit(podLabels={"rolled": "yes"})
    m.eventually("[ $(kubectl get pod -l rolled,app.kubernetes.io/component=member -o name | "
                 "wc -l) = 3 ]")
    m.check()
    expect(m.eventually(f"{m.ctl()} get held/ --prefix --keys-only"), held, "the lock")
    m.run("kill $(cat holder)")
    m.expect_reads()


def lose_two_volumes(m: Reconciled) -> None:
    m.pause()
    m.lose_volumes("etcd-1", "etcd-2")
    m.eventually("kubectl logs etcd-1 | grep no_leader")
    m.eventually("kubectl wait statefulset etcd --for 'jsonpath={.status.availableReplicas}=0'")
    done = m.rig.try_blocks(A, *m.blocks(m.page.block(TWO)))  # the page shows another namespace
    expect(done.returncode, 0, done.stdout)
    m.write()
    m.expect_reads()


def lose_them_again(m: Reconciled) -> None:
    """A member refuses to force a second time, unless it has started without the flag since."""
    lose_two_volumes(m)


def back_up_to_s3(m: Reconciled) -> None:
    m.saved = m.pause()
    m.file = back_up(m)


def restore(m: Reconciled, number: int) -> dict:
    return values_of(BY_VALUES, (r"etcd-\d+T\S+zst", m.file), ("number: 1", f"number: {number}"))


def restore_in_place(m: Reconciled) -> None:
    claims = m.run("kubectl get pvc -o jsonpath='{..uid}'")
    m.eventually(f"{m.ctl()} put written/late written/late")
    m.commit(**restore(m, 2))
    until(lambda: m.rig.attempt("kubectl logs etcd-0 | grep 'restore: installed'", A).stdout,
          "the restore", PATIENCE_S, pause_s=2)
    m.commit(**restore(m, 1))
    expect(m.check(), m.saved, "the restored keys")
    m.expect_reads()
    expect(m.run("kubectl get pvc -o jsonpath='{..uid}'"), claims)
    expect_in("written/late", m.run("kubectl exec etcd-0 -- etcd-utl get "
                                    "/var/lib/etcd/default.replaced.1 written/late"))


def restore_into_another_namespace(m: Reconciled) -> None:
    m.end("reconciling")
    m.end("reading")
    m.run("kubectl delete namespace first --timeout 10m")
    m.enter("second")
    m.run("kubectl create -f auth.json")
    m.deploy(**restore(m, 1))
    expect(m.check(), m.saved, "the restored keys")
    m.expect_reads()
    m.end("reconciling")
    m.end("reading")


def come_from_upstream(m: Reconciled) -> None:
    """Upstream's server on the node stands in for the other chart."""
    old = f"http://{A}:3379"
    values = values_of("Coming from another chart", ("http://old-etcd:2379", old),
                       (r"etcd:3\.7\.5-c\S+", f"etcd:{release_tag()}"))
    values |= {"members": 1, "image": m.values["image"], "resources": m.values["resources"]}
    m.run(f"""setsid {os.environ["ETCD_36"]} --data-dir /var/lib/old --listen-client-urls {old} \\
        --advertise-client-urls {old} --listen-peer-urls http://127.0.0.1:3380 \\
        </dev/null >/var/log/old.log 2>&1 &""")
    m.eventually(f"etcd-ctl --endpoints {old} put from upstream")
    m.run(f"""etcd-ctl --endpoints {old} user add root:old; etcd-ctl --endpoints {old} auth enable
        kubectl create secret generic old-etcd --from-literal etcd-root-password=old
        helm install new ~/doc/packaging/chart -f - --wait --timeout 10m \\
            <<<{shlex.quote(json.dumps(values))}
        helm test new""")
    expect(m.eventually(f"etcd-ctl --endpoints http://new-etcd.{m.namespace}.svc.cluster.local:2379"
                        " --user root:old get from"), "from\nupstream\n")


def gitops(folder: str) -> None:
    for name in ("weed", "rclone"):
        s3_program(name)
    follow(Reconciled(one_node(folder), Page("kubernetes")), serve_s3, install_with_a_typo,
           roll_under_a_lock, lose_a_volume, lose_two_volumes, lose_them_again, back_up_to_s3,
           restore_in_place, restore_into_another_namespace, come_from_upstream)


def add(tap: Tap) -> None:
    tap.long_case("gitops: no write is lost, and no client reads an empty store", gitops)
