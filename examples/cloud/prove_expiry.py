"""Verifies in a real account that the provider terminates instances when their fleet expires.

    python3 prove_expiry.py ec2://eu-west-1 [SECONDS]

The script launches two t3.micro instances as a run does, one on demand and one spot. They never
terminate themselves, and their lifetime is SECONDS (default 300). This costs about one cent.
zorilla-backend-ec2 must be on the PATH. If the script is killed, run "zorilla gc" after the
lifetime to remove the remaining resources.
"""
import base64, datetime, json, secrets, subprocess, sys, time

if len(sys.argv) < 2:
    sys.exit(__doc__)
SLACK = datetime.timedelta(minutes=5)  # a run reserves money for this long after the expiry
backend = subprocess.Popen("zorilla-backend-ec2", stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
backend.stdout.readline()
ours = {"run": "proof" + secrets.token_hex(3), "site": "proof"}


def call(do, argument=None, **more):
    number = secrets.randbits(30)
    print(json.dumps({"id": number, "do": do, "with": argument, **more}), file=backend.stdin, flush=True)
    answer = next(a for a in map(json.loads, backend.stdout) if a["id"] == number)
    if answer["error"]:
        raise RuntimeError(answer["error"])
    return answer["result"]


def list_resources(everything=False):
    listing = call("list", dict(ours, all=everything))
    now = datetime.datetime.fromisoformat(listing["now"].replace("Z", "+00:00"))
    return now, [t for t in listing["things"] or [] if t.get("state") != "gone"]


def prove():
    offer = call("describe", {"types": ["t3.micro"], "priced": True})
    expires = list_resources()[0] + datetime.timedelta(seconds=int((sys.argv + [300])[2]))
    tags, image = dict(ours, owner="prove_expiry", expires=expires.isoformat()), offer["images"]["amd64"]
    firewall = call("admit", dict(tags, network=offer["network"], allow=["192.0.2.1/32"]))
    for order in 1, 2:
        answer = call("launch", dict(tags, order=order, spot=order == 2, fleet=True, count=1, types=["t3.micro"],
                                     image=image, gib=image["gib"], subnets=offer["subnets"], firewall=firewall["id"],
                                     user_data=base64.b64encode(b"#cloud-config\n").decode()))
        if "refusal" in answer:
            sys.exit(answer["refusal"]["text"])
    before = 0
    while True:
        now, instances = list_resources()
        if now < expires:
            before = len(instances)
        elif before != 2:
            sys.exit(f"NOT PROVED: {before} of 2 instances ran until the expiry")
        elif not instances:
            return print(f"proved: both instances were gone {now - expires} after the expiry")
        elif now > expires + SLACK:
            sys.exit(f"NOT PROVED: these instances outlived their fleet: {instances}")
        time.sleep(3)


call("open", url=sys.argv[1])
try:
    prove()
finally:
    for _ in range(100):
        left = list_resources(everything=True)[1]
        if not left:
            break
        for thing in left:
            try:
                call("destroy", [thing])
            except RuntimeError:
                pass  # disks and the security group can be deleted only after the instances
        time.sleep(3)
    else:
        sys.exit(f"could not remove these resources: {left}")
