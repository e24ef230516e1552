"""Follows each of the operator's pages on the example cluster, and checks what its blocks achieve.

A new block needs a step here. The gate runs the pages with a stand-in for systemd, and the long
form runs them again with the packages under a real one.
"""
import json
import re

from examples import run_blocks
from harness import expect, expect_in, until
from manual import (EXAMPLE, PAGES, RESTORE, Page, checked, restore_steps, text_of,
                    unattended_settings)
from membership import (ISSUING, add_member, expect_shown, on_workstation, prepare_machine,
                        remove_c, replace_c)
from sites import A, B, C, D, Site, SystemdSite, paste


def at(host):
    return f"export ETCDCTL_ENDPOINTS=https://{host}:2379\n"


def prepare(site, page):
    for host in site.hosts:
        site.run("systemctl stop etcd; rm -rf /var/lib/etcd/* /etc/etcd", host)
    site.run("rm -rf cluster\n" + page.block(EXAMPLE))


def start(site, page=None):
    page = page or Page("running")
    prepare(site, page)
    paste(site, page.block(EXAMPLE, 1) + "etcd-ctl put greeting hello")


def voters(site):
    members = json.loads(paste(site, at(A) + "etcd-ctl member list -w json"))["members"]
    return {member["name"]: member["ID"] for member in members if not member.get("isLearner")}


def expect_greeting(site, *hosts):
    for host in hosts:
        expect(paste(site, at(host) + "etcd-ctl get greeting"), "greeting\nhello\n", host)


def on_one_server(site, text):
    folder = site.run("mktemp -dp $PWD").strip()
    run_blocks(folder, f'```sh\nPATH="$BIN:$PATH"\n```\n\n{text}')


def without_tls(site, page):
    for name, host in zip("abc", (A, B, C)):
        command = page.block("Three members").replace(f"=a address={A}", f"={name} address={host}")
        site.run(f"{command.rstrip()} &>plain.log & echo $! >plain.pid", host)
    expect_shown(page, "Three members", 1, site.run(page.block("Three members", 1)))
    members = site.run(f"etcd-ctl --endpoints {A}:2379 member list")
    expect(members.count(", started, "), 3, members)
    for host in (A, B, C):
        site.run("kill -9 $(cat plain.pid); flock ?.etcd/member/snap/db true", host)


def make_unattended(site, host):
    settings = unattended_settings()
    site.run(f"cat >>/etc/default/etcd <<END\n{settings}END\nsystemctl restart etcd", host)


def running(site, page):
    without_tls(site, page)
    start(site, page)
    paste(site, page.block(EXAMPLE, 2))
    expect(site.run("stat -c %a /etc/etcd/root.key", C), "600\n", "the mode of the copied key")
    before = voters(site)
    site.run("cd cluster\n" + page.block("Connecting etcd-ctl") + "etcd-ctl get greeting")
    set_aside = replace_c(site, page)
    expect_shown(page, "Replacing a member", 2, set_aside)
    after = voters(site)
    expect([after[name] == before[name] for name in "abc"], [True, True, False], "kept IDs")
    make_unattended(site, C)
    site.run(checked(page.block("Defragmenting a stopped member")), C)
    expect_greeting(site, C)
    expect(site.run(f"curl -s http://{C}:2381/livez"), "ok\n")
    with Page("monitoring") as monitoring:
        on_workstation(site, monitoring, "Probes", 0)
    for port, who in ((2379, ""), (2380, "--cert root.crt --key root.key")):
        stranger = f"cd cluster; curl -sSk {who} https://{A}:{port}/version"
        expect_in(site.attempt(stranger).returncode, (35, 52, 55, 56), f"a refusal at port {port}")
    remove_c(site, page)
    grow(site, page)


def grow(site, page):
    """Begins with a member that has the default peer URL, and two bare machines."""
    heading = "Growing one member into three"
    prepare(site, page)
    site.run("sed -i /_PEER_URLS=/d cluster/env")
    paste(site, f"deploy a $a\n{at(A)}etcd-ctl put greeting hello --command-timeout 1m")
    for number in range(2):
        on_workstation(site, page, heading, number, at(A))
    site.run(checked(page.block(heading, 2)), A)
    for name in "bc":
        prepare_machine(site, name, page)
        add_member(site, name, page)
    expect(sorted(voters(site)), ["a", "b", "c"])
    expect_greeting(site, A, B, C)


def security(site, page):
    start(site)
    served = (f"openssl s_client -connect {A}:2379 -cert root.crt -key root.key | openssl x509"
              " || true")
    old = paste(site, served)
    site.run("cd cluster\n" + page.steps(ISSUING))
    site.run(page.block("Rotating certificates"), A)
    until(lambda: paste(site, served) == paste(site, "cat a/server.crt"), "the new certificate")
    expect(paste(site, served) == old, False, "the certificate is the old one")
    expect(paste(site, page.block("Rotating certificates", 1)),
           paste(site, "openssl x509 -noout -enddate <a/server.crt"))
    for number in range(5):
        on_workstation(site, page, "Authentication", number)
    alice = "cd cluster; . ./env; etcd-ctl --user alice --password-file alice.txt"
    expect(site.run(f"{alice} get /app/greeting"), "/app/greeting\nhello\n")
    expect_in("permission denied", site.attempt(f"{alice} get greeting").stderr)


class Operator:
    """Has only the variables that a page begins with, and nothing of the example's `env`."""

    def __init__(self, site, page):
        self.site, self.page, self.variables = site, page, page.block("Before you begin")
        paste(site, Page("running").block(EXAMPLE, 2))

    def run(self, script, host=None):
        """The hub shares /etc with this machine, and so keeps its certificates in `cluster`."""
        on_hub = "cd cluster\n" + self.variables.replace("/etc/etcd", "$PWD")
        before = self.variables if host else on_hub
        return self.site.run(before + script, host)

    def take(self, heading, *numbers, host=None):
        return self.run("".join(checked(self.page.block(heading, n)) for n in numbers), host)

    def expect_failure(self, heading, number, host, error):
        script = f"exec 2>&1\n{{\n{self.page.block(heading, number)}}} && exit 1\ntrue"
        expect_in(error, self.run(script, host))


def leave_one(site, page):
    """Makes `a` a cluster of one."""
    operator, heading = Operator(site, page), "Losing the majority"
    for host in (B, C, A):
        operator.take(heading, 0, host=host)
    expect_in("greeting\n", operator.take(heading, 1, host=A))
    expect_in('"LastTerm"', operator.take(heading, 2, 3, 4, host=A))
    expect(site.run("etcd-utl get survivor.db greeting", A), "greeting\nhello\n")
    expect(re.findall(r"started, (\w)", operator.take(heading, 5)), ["a"])
    expect("FORCE" in site.run("cat /etc/default/etcd", A), False, "the flag has stayed")
    expect(site.run("cat /var/lib/etcd/default/member/last-start", A), "", "it can be forced again")


def replace_without_files(site):
    before = voters(site)
    replace_c(site, Page("running"), has_files=False)
    after = voters(site)
    expect([after[name] == before[name] for name in "abc"], [True, True, False], "kept IDs")
    expect_greeting(site, C)


def recovery(site, page):
    start(site)
    operator = Operator(site, page)
    expect_greeting(site, B, C)
    site.run("mv /var/lib/etcd/default /var/lib/etcd/moved", C)
    until(lambda: "its files were deleted, moved or replaced" in site.log(C), "the member notices")
    operator.take("Files are gone under a running member", 0)
    expect(operator.run("etcd-utl get c.db greeting"), "greeting\nhello\n")
    replace_without_files(site)

    for host in (B, C):
        site.run("systemctl stop etcd", host)
    expect_in("greeting\n", operator.take("A member has other data", 0))  # without a quorum
    leave_one(site, page)
    site.run(page.block("A single member that does not start"), B)
    site.run(page.block("Rescuing a damaged store"), B)
    expect(site.run("etcd-utl get rescued.db greeting", B), "greeting\nhello\n")
    operator.run(page.steps("Every store is damaged").replace(A, C))

    operator.take("Losing the majority", 6, 7, host=B)
    expect(sorted(voters(site)), ["a", "b"])
    expect_greeting(site, B)
    operator.run(f"ETCDCTL_ENDPOINTS=https://{A}:2379,https://{B}:2379\n"
                 + page.block("Losing the majority", 8))


def revision(site):
    return json.loads(paste(site, "etcd-ctl get greeting -w json"))["header"]["revision"]


def from_the_timer(site, operator, reference):
    """Uses another directory, since a Site's hosts share /var/backups with this machine."""
    copy, resume = (checked(reference.block("Restoring away from the timer's machine", number))
                    .replace("/var/backups/etcd", "/var/lib/backups") for number in range(2))
    settings = re.search(r"### Scheduled backups\n.*?```ini\n(.*?)```", text_of("backup"), re.S)[1]
    site.run(f"cat >/etc/default/etcd-backup <<END\n{settings}END", A)
    # The first attempt loses its connection to the last machine.
    script = reference.block("Restoring from one terminal")
    broken = script.replace("| ssh", f"| ([ $m != c={C} ]; cat) | ssh").rstrip()
    operator.run(resume + "etcd-ctl put greeting later\n" + copy * 2  # as for a second restore
                 + restore_steps(backs_up=False).replace("restore backups", "restore $copy")
                 .replace(script, f"{broken} &\nwait $! && exit 1\n{script}")
                 + "etcd-ctl put restored yes\n" + resume)
    expect_greeting(site, A, B, C)
    site.run("etcd-utl snapshot restore /var/lib/backups --data-dir timer", A)
    expect(site.run("etcd-utl get timer restored", A), "restored\nyes\n")


def to_small_revisions(site):
    """Begins with a revision as release 0.4.0 has chosen it."""
    raised = ("$(date +%s)000000 --mark-compacted --initial-cluster $members "
              "--initial-cluster-token raised")
    paste(site, restore_steps().replace("--all", f"--all --bump-revision {raised}")
          + "etcd-ctl role add app\n"
          + "etcd-ctl put held yes --lease $(etcd-ctl lease grant 600 | cut -d' ' -f2)")
    expect(revision(site) > 10**15, True)
    with Page("reference/older-releases") as older:
        paste(site, older.steps("Going back to small revisions") + "etcd-ctl role get app")
    expect((revision(site) < 100, paste(site, "etcd-ctl get held")), (True, ""))
    paste(site, restore_steps(backs_up=False).replace("backups", "backups-2"))
    expect(10**13 < revision(site) < 10**14, True)
    expect_greeting(site, A, B, C)
    paste(site, "rm -r backups; mv backups-2 backups")


def restore_on_each_machine(site, operator):
    page, before, seen = operator.page, voters(site), revision(site)
    out = operator.run(page.steps(RESTORE, 2) + "echo out=$out").splitlines(keepends=True)[-1]
    for host in (A, B, C):
        operator.take(RESTORE, 2, host=host)
    # A damaged copy must leave the member stopped, with its old data.
    site.run("mv restored.tar whole.tar; head -c 10240 whole.tar >restored.tar", C)
    operator.expect_failure(RESTORE, 3, C, "Error:")
    expect(site.run("etcd-utl get /var/lib/etcd/default greeting; mv whole.tar restored.tar", C),
           "greeting\nlater\n")
    for host in (A, B, C):
        operator.take(RESTORE, 3, host=host)
    operator.run(out + checked(page.block(RESTORE, 4)) + page.block(RESTORE, 5))
    expect_greeting(site, A, B, C)
    expect(set(voters(site).values()) & set(before.values()), set(), "IDs of the old cluster")
    watch = site.attempt(f"cd cluster; . ./env; etcd-ctl watch greeting --rev {seen + 1}")
    expect_in("has been compacted", watch.stderr)


def backup(site, page):
    on_one_server(site, page.section("Undoing a `del --prefix`") +
                  page.section("Who deleted this key?"))
    start(site)
    operator = Operator(site, page)
    operator.take("Taking a backup", 0, 1)
    operator.take("Saving one member", 0)
    operator.take("Encrypting and uploading", 0, 1)
    operator.run("etcd-ctl put greeting later")
    expect(paste(site, at(C) + "etcd-ctl get greeting"), "greeting\nlater\n")
    restore_on_each_machine(site, operator)
    with Page("reference/backups") as reference:
        from_the_timer(site, operator, reference)
        to_small_revisions(site)
    leave_one(site, Page("recovery"))

    paste(site, at(A) + f"""etcd-ctl put greeting hello; etcd-ctl snapshot save backup.db
          etcd-ctl put greeting later; tar -c backup.db ca.crt root.* env | ssh root@{A} tar -x""")
    site.run(f". ./env; {at(A)}" + page.steps("Restoring a single member", 3), A)
    expect_greeting(site, A)
    paste(site, at(A) + page.block("Restoring a single member", 3) + """etcd-ctl put greeting again
          etcd-ctl backup backups
          etcd-utl snapshot restore backups --data-dir latest""")
    expect(paste(site, "etcd-utl get latest greeting"), "greeting\nagain\n")


def restores_with(folder, data_dir, wal_dir):
    """Runs each recipe twice, on members that have their files in the given places."""
    site, running_page, page = Site(folder), Page("running"), Page("backup")
    settings = f"ETCD_DATA_DIR={data_dir}\n" * bool(data_dir) + f"ETCD_WAL_DIR={wal_dir}\n"
    prepare(site, running_page)
    paste(site, running_page.block(EXAMPLE, 1).replace("=$members", f"=$members$'\\n''{settings}'")
          + "etcd-ctl put greeting hello; etcd-ctl backup backups")
    for _ in range(2):
        paste(site, "etcd-ctl put greeting later\n" + restore_steps())
        expect_greeting(site, A, B, C)
    replace_c(site, running_page)
    expect_greeting(site, C)

    site.run("systemctl stop etcd; rm -rf /var/lib/{etcd/*,other,wal,member*}", C)
    site.run(f"tar -cC cluster ca.crt root.crt root.key env | ssh root@{C} tar -x")
    on_c = f". ./env; {at(C)}NAME=c PEER_URL=https://{C}:2380\n"
    moving = Page("migration").steps("Through a snapshot").replace("old-host", f"https://{A}")
    for recipe in (moving, page.steps("Restoring a single member", 3)) * 2:
        site.run(on_c + checked(recipe), C)
        expect_greeting(site, C)
        site.run(on_c + "etcd-ctl snapshot save backup.db; etcd-ctl put greeting later", C)


def restores_onto_new_machines(folder):
    """The operator overlooks the printed voters, and cannot dial any peer URL."""
    fifth = "10.0.0.5"
    site, page = Site(folder, (A, B, C, D, fifth)), Page("backup")
    start(site)
    paste(site, "etcd-ctl backup backups; ip rule add dport 2380 unreachable")
    for host in (A, B):
        site.run("systemctl stop etcd", host)
    site.run(f"sed -i 's/a={A} b={B}/a={D} b={fifth}/' cluster/env")
    paste(site, "for m in a=$a b=$b; do deploy ${m/=/ } ETCD_INITIAL_CLUSTER=$members; done")
    paste(site, page.steps(RESTORE, 2).replace(A, D).replace(B, fifth) + "echo out=$out >>env")
    for host in (D, fifth, C):
        site.run(page.block(RESTORE, 2), host)
    install = checked(page.block(RESTORE, 3)).replace("install -", "install --empty -")
    warnings = "".join(site.run("exec 2>&1\n" + install, host) for host in (D, fifth, C))
    cures = re.findall(r"^  (etcd-ctl member update .*)", warnings, re.M)
    expect(len(cures), 2, warnings)
    paste(site, at(C) + "etcd-ctl endpoint health --command-timeout 1m")
    for command in ("snapshot confirm $out", "doctor"):
        script = f"cd cluster; . ./env; etcd-ctl {command} --command-timeout 3s 2>&1"
        until(lambda script=script: "member update NAME" in site.attempt(script).stdout, command)
    paste(site, at(C) + "\n".join(cures))
    paste(site, page.block(RESTORE, 4))
    findings = json.loads(paste(site, "etcd-ctl doctor -w json || true"))["findings"]
    expect([f["severity"] for f in findings if f["check"] == "peer-urls"], ["ok"])
    site.run("systemctl stop etcd", C)
    until(lambda: site.attempt(f"cd cluster; . ./env; {at(D)}etcd-ctl put key value "
                               "--command-timeout 3s").returncode == 0, "a write without c")


def troubleshooting(site, page):
    """`baddays` runs the blocks about space with a quota and disks that are really full."""
    start(site)
    quota, disk = page.steps("The quota is full"), page.steps("The disk is full")
    for recipe, old in ((quota, 3), (disk, 5)):
        paste(site, "etcd-ctl put a old; etcd-ctl put a new\n" + recipe)
        stale = site.attempt(f"cd cluster; . ./env; etcd-ctl get a --rev {old}")
        expect_in("has been compacted", stale.stderr)
    # Under NOSPACE the revision stands still, so it may have been compacted already.
    paste(site, disk)
    again = site.attempt("cd cluster; . ./env\n" + page.block("The quota is full", 1))
    expect_in("required revision has been compacted", again.stderr)
    page.block("A program has crashed")  # `packaging` runs it on planted crashes


def commands(site, page):
    job = ("```sh\nprintf '#!/bin/sh\\necho $ETCD_LOCK_KEY >ran' >backup.sh\n"
           "chmod +x backup.sh\n```\n\n")
    on_one_server(site, f"<!-- server -->\n```sh\netcd-server\n```\n\n{job}"
                  + page.section("Locks and elections") + "\n```sh\ngrep ^backup/ ran\n```\n\n"
                  + page.section("JSON gateway"))


def upgrading(site, page):
    def processes():
        return {site.run("systemctl show -p InvocationID etcd", host) for host in site.hosts}

    start(site)
    before = processes()
    on_workstation(site, page, "Rolling forward", 0)
    for host in site.hosts:
        site.run(page.block("Rolling forward", 1), host)
        paste(site, page.block("Rolling forward", 2))
    expect(processes() & before, set(), "members that were not restarted")
    expect_greeting(site, A, B, C)


WALKS = {"running": running, "security": security, "backup": backup, "recovery": recovery,
         "troubleshooting": troubleshooting, "reference/commands": commands}
OTHERWISE_RUN = ("upgrading", "kubernetes", "kubeadm", "trial", "monitoring", "reference/backups",
                 "reference/older-releases")


def follow(site, name, walk):
    with Page(name) as page:
        walk(site, page)


def with_stand_in(folder, name):
    follow(Site(folder), name, WALKS[name])


def under_systemd(folder):
    site = SystemdSite(folder)
    for name, walk in (*WALKS.items(), ("upgrading", upgrading)):
        follow(site, name, walk)


def a_forgotten_block_fails(_folder):
    expect({name for name in PAGES if Page(name).blocks}, {*WALKS, *OTHERWISE_RUN},
           "the pages that have blocks, and those that have a walk")
    try:
        with Page("security") as page:
            page.block("Authentication")
    except AssertionError as error:
        expect_in("Rotating certificates (1)", str(error))
    else:
        raise AssertionError("the page passed")


def add(tap):
    for name in WALKS:
        tap.case(f"every block of {name}.md works", with_stand_in, name)
    for data_dir in ("", "/var/lib/etcd", "/var/lib/other/data", "/var/lib"):  # the last is mounted
        for wal_dir in ("", "/var/lib/wal"):
            tap.long_case(f"the restores work with the data in {data_dir or 'its default place'}"
                          + " and --wal-dir" * bool(wal_dir), restores_with, data_dir, wal_dir)
    tap.long_case("the restore works on two new machines of three", restores_onto_new_machines)
    tap.case("a block that no case runs is noticed", a_forgotten_block_fails)
    tap.long_case("systemd: the pages work on three machines with the packages", under_systemd)
