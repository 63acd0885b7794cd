"""Asks Karapace and Polylog about the same changes of schemas, and imports Karapace's registry in the end.

    karapace.py POLYLOG URL [-v]

URL is that of a running Karapace. Its registry must be empty, because the run leaves subjects behind.

The changes are those of viewlayer/schema/testdata/changes.txt, each in both directions. The run fails if the two
differ where karapace.txt gives no reason, or agree where it gives one. scripts/suites.sh runs it.
"""

import contextlib
import json
import pathlib
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

HERE = pathlib.Path(__file__).parent
GUEST = "Basic Z3Vlc3Q6Z3Vlc3Q="
PATIENCE = 180  # seconds for a start
# Polylog takes these only in an import. Those that Karapace holds must be copied unchanged.
FLAWED = [
    ("PROTOBUF", 'syntax = "proto3"; message M { google.protobuf.Timestamp at = 1; }'),
    ("PROTOBUF", 'syntax = "proto3"; enum A { NONE = 0; } enum B { NONE = 0; } message M { A a = 1; }'),
    ("PROTOBUF", 'syntax = "proto3"; enum A { FIRST = 1; } message M { A a = 1; }'),
    ("PROTOBUF", 'syntax = "proto3"; import "google/api/annotations.proto"; message M { int32 a = 1; }'),
    ("PROTOBUF", 'syntax = "proto3"; message M { int32 a = 1; string b = 1; }'),
    ("PROTOBUF", 'syntax = "proto3"; message M { int32 a = 1 [(own.mark) = true]; }'),
    ("JSON", '{"properties":{"a":{"required":true,"type":"string"}}}'),
    ("JSON", '{"$ref":"#/definitions/missing"}'),
    ("JSON", '{"$ref":"other.json"}'),
    ("AVRO", '{"type":"record","name":"R","fields":[{"name":"a-b","type":"int"}]}'),
    ("AVRO", '{"type":"enum","name":"E","symbols":["not set"]}'),
]


def changes():
    """Yields the type, the row as karapace.txt names it, and both schemas."""
    for line in (HERE / "../../viewlayer/schema/testdata/changes.txt").read_text().splitlines():
        cells = line.split(" | ")
        if line.startswith("= "):
            _, kind, template = line.split(" ", 2)
        elif len(cells) == 3 and not line.startswith("#"):
            for old, new in (cells[1:], cells[:0:-1]):
                yield kind, f"{old} | {new}", template.replace("%", old, 1), template.replace("%", new, 1)


def known_differences():
    """Returns the reason of each row. A reason is a paragraph of comments, and holds for the rows below it."""
    reasons = {}
    for paragraph in (HERE / "karapace.txt").read_text().split("\n\n"):
        lines = paragraph.splitlines()
        reason = " ".join(line[2:] for line in lines if line.startswith("# "))
        reasons.update({line: reason for line in lines if not line.startswith("#")})
    return reasons


def call(url, body=None):
    headers = {"Content-Type": "application/vnd.schemaregistry.v1+json", "Authorization": GUEST}
    request = urllib.request.Request(url, body and json.dumps(body).encode(), headers)
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()


def verdict(registry, subject, kind, old, new):
    """Says whether the new schema is backward compatible with the old one."""
    status, _ = call(f"{registry}/subjects/{subject}/versions", {"schemaType": kind, "schema": old})
    if status == 200:
        status, answer = call(f"{registry}/compatibility/subjects/{subject}/versions/latest", {"schemaType": kind, "schema": new})
    if status != 200:
        return "fails"
    return "accepts" if answer["is_compatible"] else "refuses"


def until(what, condition):
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if result := condition():
                return result
        time.sleep(0.2)
    sys.exit(f"{what} did not start")


@contextlib.contextmanager
def running(log, *argv):
    with open(log, "w") as out, subprocess.Popen(argv, stdout=out, stderr=out) as process:
        try:
            yield
        except BaseException:
            print(log.read_text()[-3000:])
            raise
        finally:
            process.kill()


def compare(ours, theirs):
    """Returns the number of failures."""
    known, agreed, explained, failed = known_differences(), 0, 0, 0
    unused = set(known)
    for number, (kind, row, old, new) in enumerate(changes()):
        here, there = (verdict(registry, f"change-{number}", kind, old, new) for registry in (ours, theirs))
        row = f"Karapace {there}: {row}"
        if here == there != "fails":
            agreed += 1
        elif row in known:
            explained += 1
            unused.discard(row)
            if "-v" in sys.argv:
                print(f"known {row}\n      {known[row]}")
        else:
            failed += 1
            print(f"FAIL  {kind}, Polylog {here}. {row}")
    for row in sorted(unused):
        print(f"FAIL  this is no difference; take it from karapace.txt: {row}")
    print(f"{agreed} verdicts agree, {explained} differ as known, {failed} differ otherwise")
    return failed + len(unused)


def copy(polylog, http, ours, theirs):
    """Imports Karapace's registry into a new vhost, and returns the number of failures."""
    held = {}
    for number, (kind, text) in enumerate(FLAWED):
        status, answer = call(f"{theirs}/subjects/flawed-{number}/versions", {"schemaType": kind, "schema": text})
        if status == 200:
            held[answer["id"]] = kind
    for line in ("vhost add copy", "permission set guest .* .* .* -vhost copy", f"import schemas {theirs} -vhost copy"):
        subprocess.run([polylog, *line.split(), "-http", http], check=True)
    source, copied = ({(s["subject"], s["version"], s["id"]) for s in call(f"{r}/schemas")[1]} for r in (theirs, f"{ours}/vhosts/copy"))
    if not source or source != copied:
        print(f"FAIL  the import differs in {sorted(source ^ copied)[:10]}")
        return 1
    changed = 0
    for number, kind in held.items():
        texts = [call(f"{registry}/schemas/ids/{number}")[1]["schema"] for registry in (theirs, f"{ours}/vhosts/copy")]
        there, here = texts if kind == "PROTOBUF" else map(json.loads, texts)
        if there != here:
            changed += 1
            print(f"FAIL  the import has made {here!r} of {there!r}")
    print(f"Karapace holds {len(held)} of {len(FLAWED)} flawed schemas, and {len(held) - changed} are imported unchanged")
    return changed if held else 1


def main(polylog, theirs, folder):
    try:
        status, subjects = call(f"{theirs}/subjects")
    except (OSError, ValueError) as e:
        sys.exit(f"there is no registry at {theirs}: {e}")
    if status != 200 or subjects:
        sys.exit(f"the registry at {theirs} must be empty, and answers {status}: {subjects!r:.200}")
    listeners = [arg for name in ("amqp", "kafka", "mqtt", "http", "schemas") for arg in ("--set", f"{name}.listen=127.0.0.1:0")]
    with running(folder / "polylog.log", polylog, "serve", "--data", folder / "data", "--addresses", folder / "addresses", *listeners):
        at = until("Polylog", lambda: json.loads((folder / "addresses").read_text()))
        ours = f"http://{at['schemas']}"
        return compare(ours, theirs) + copy(polylog, at["http"], ours, theirs)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(1 if main(sys.argv[1], sys.argv[2].rstrip("/"), pathlib.Path(temporary)) else 0)
