package clouds_test

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
)

// besideFullCluster returns a user whose Slurm cluster has no free node.
func besideFullCluster(t *testing.T) *user {
	u := newUser(t, ec2test.Faults{}, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
	cluster := u.grid.Clusters[0]
	cluster.Fill(t, time.Hour)
	u.plainSites(fmt.Sprintf("allow = \"10.0.0.0/8\"\ncores = 4\nafter = \"2s\"\nidle = \"15s\"\n[site.tulip]\nurl = \"slurm+ssh://alice@%s\"\npilots = 1", cluster.Head.Addr))
	return u
}

// buildJar writes app.jar, which prints one line with the name of its host. If it has an argument, it first
// waits for [user.open].
func (u *user) buildJar() {
	u.write(u.dir+"/App.java", `class App {
		public static void main(String[] a) throws Exception {
			while (a.length > 0 && !new java.io.File("/run/gate").exists()) Thread.sleep(200);
			System.out.println("java works at " + System.getenv("ZORILLA_HOSTNAME"));
		}
	}`)
	compile := exec.Command("sh", "-ec", "javac --release 17 App.java; jar cfe app.jar App App.class; rm App.*")
	compile.Dir = u.dir
	if out, err := compile.CombinedOutput(); err != nil {
		u.Fatalf("%v: %s", err, out)
	}
}

// forTestbed has the flags that adapt the README's sites file to the testbed.
const forTestbed = "--set lab.use=all --set lab.slots=1 --set cloud.allow=10.0.0.0/8 --set cloud.after=30s" +
	" --set cloud.cores=2 --set cloud.pilots=1 --max-cost 20"

// readmeUser returns a user with the README's sites file and a jar. The grid's clusters are the sites lab and das.
func readmeUser(t *testing.T) *user {
	u := newUser(t, ec2test.Faults{},
		testbed.Spec{Name: "ws", System: testbed.Slurm, Nodes: 3}, // used without its scheduler
		testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
	readme, err := os.ReadFile("../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, sites, _ := strings.Cut(string(readme), "```toml\n")
	sites, _, _ = strings.Cut(sites, "```")
	u.write(u.dir+"/sites.toml", strings.NewReplacer(
		"me@lab.example.org", "alice@"+u.grid.Clusters[0].Head.Addr,
		"me@das.example.org", "alice@"+u.grid.Clusters[1].Head.Addr,
	).Replace(sites))
	u.buildJar()
	return u
}

// TestREADME runs the README's jar with its sites file. The workstations and the cluster have 5 of the 7 slots.
// The cloud has only the other two, so that it cannot take the place of a site that starts slowly.
func TestREADME(t *testing.T) {
	u := readmeUser(t)
	u.start("run --sites sites.toml "+forTestbed+" -n 7 app.jar").end(0, "works at ws", "works at das1")
	if len(u.running(0)) == 0 {
		t.Error("no instance was rented")
	}
	for _, c := range u.grid.Clusters {
		c.NoLeftovers(t)
	}
}

// The README's sites run a sweep while the cluster is busy. The launcher is killed before any task has ended, and
// attach collects the results of the workstations and the instance.
func TestREADMEOvernight(t *testing.T) {
	u := readmeUser(t)
	lab := u.grid.Clusters[0]
	das := u.grid.Clusters[1]
	free := das.Fill(t, time.Hour)

	run := u.start("run --sites sites.toml " + forTestbed + " --array 1-12 app.jar {}")
	run.await(1, `sites \w+, \w+, \w+ can now continue.* be back before`)
	u.start("ps").end(0, "can now continue")
	run.kill()

	u.open(lab.Nodes...)
	for _, h := range append([]*testbed.Host{u.running(1)[0].Host}, lab.Nodes...) {
		h.Await(t, 3*time.Minute, "! pgrep -x java")
	}

	u.start("gc --sites sites.toml").end(0)
	u.start("attach").end(0, "12 of 12 tasks done")
	table, err := os.ReadFile(u.dir + "/zorilla-last/tasks.csv")
	for _, site := range []string{",lab,", ",cloud,"} {
		if !strings.Contains(string(table), site) {
			t.Errorf("no task has run at %s (error %v):\n%s", site, err, table)
		}
	}
	u.clean(1)
	free()
	lab.NoLeftovers(t)
	das.NoLeftovers(t)
}

func TestJarOnInstancesWithoutJava(t *testing.T) {
	u := besideFullCluster(t)
	u.buildJar()
	u.start("plan -v --max-cost 2 -n 8 app.jar").end(0, "Java", `sky 2 4 8 `)
	run := u.start("run --max-cost 2 -n 8 app.jar")
	if run.end(0); strings.Count(run.output(), "java works") != 8 {
		t.Error("want the output of 8 workers")
	}
	u.clean(2)
}

// The instance has no Python. It is released at once, and the job continues to wait for the cluster.
func TestNoSecondInstanceForJobThatCannotStart(t *testing.T) {
	u := besideFullCluster(t)
	u.write(u.dir+"/sim.py", "print(1)\n")
	run := u.start("run --max-cost 2 sim.py")
	u.running(1)
	u.running(0)
	<-time.After(30 * time.Second) // twice the idle time, after which another instance used to be ordered
	run.Process.Signal(os.Interrupt)
	run.end(130, "python")
	u.clean(1)
}

// In a session, a job that cannot start rents nothing more, and does not spoil the instance for other jobs.
func TestSessionWithJobThatCannotStart(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	u.write(u.dir+"/sim.py", "print(1)\n")
	u.start("up --max-cost 5").end(0)
	u.start("run sim.py").end(3, "python")
	u.start("run true").end(0)
	u.start("down").end(0)
	u.clean(1)
}

// Each permanent refusal ends the run after one order, with the provider's whole message and the fix.
func TestPermanentRefusals(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	orders := 0
	for code, fix := range map[string]string{
		ec2test.FreePlan:      `type=c7i-flex\.large`,
		ec2test.Organisation:  "zorilla help cloud",
		"PendingVerification": `console\.aws\.amazon\.com/support`,
		"AuthFailure.ServiceLinkedRoleCreationNotPermitted": "aws iam create-service-linked-role --aws-service-name ec2fleet",
		"Client.InvalidKMSKey.InvalidState":                 "/kms/home",
		"UnauthorizedOperation":                             `"Action": "ec2:`,
		"SomethingNew":                                      "SomethingNew",
	} {
		for _, faults := range []ec2test.Faults{{Refuse: code}, {Fail: always("CreateFleet", code)}} {
			u.cloud.Set(faults)
			run := u.start("run --max-cost 5 true")
			run.end(3, regexp.QuoteMeta(ec2test.Message(code)), fix)
			orders++
			if got := len(u.cloud.Calls("CreateFleet")); got != orders || strings.Contains(run.output(), "aws sso login") {
				t.Fatalf("%s: %d orders in all, want %d, and no advice about credentials", code, got, orders)
			}
		}
	}
	u.clean(0)
}

func TestSmallQuota(t *testing.T) {
	u := newUser(t, ec2test.Faults{Quota: 5})
	u.plainSites(`allow = "10.0.0.0/8"`)
	u.start("run --max-cost 2 -n 8 true").end(3, "vCPU limit of 5 .* adjustment to this limit", "L-1216C47A")

	u.sites(`type = "c7i.large"`)
	run := u.start("run --max-cost 2 --array 1-64", gated)
	run.await(1, "L-1216C47A")
	u.await("pilots on two instances", func() bool { return u.pilots() == 2 })
	if err := u.running(2)[1].Host.WriteFile("/run/powered-off", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	u.await("the replacement of the lost instance", func() bool { return u.pilots() == 3 })
	u.open()
	run.end(0)
	u.clean(3)
}

func TestSmallQuotaGivesSmallerInstances(t *testing.T) {
	u := newUser(t, ec2test.Faults{Quota: 5})
	u.plainSites(`allow = "10.0.0.0/8"`)
	u.start("run --max-cost 20 --array 1-100 true").end(0, `c7i\.2xlarge.* 1 instance of c7i\.large`)
	u.clean(2)
}

// An instance that dies or cannot be reached is explained without a second try.
func TestFailedInstances(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		faults ec2test.Faults
		allow  string
		want   []string
	}{
		"encryption key": {ec2test.Faults{Die: "Client.InvalidKMSKey.InvalidState"}, "10.0.0.0/8", []string{"KMS key provided is in an incorrect state", "AWSServiceRoleForEC2Fleet"}},
		"setup fails":    {ec2test.Faults{Setup: "printf 'echo no such kernel module; exit 1' >/usr/local/sbin/nft; chmod +x /usr/local/sbin/nft"}, "10.0.0.0/8", []string{"InstanceInitiatedShutdown", "no such kernel module", "nftables"}},
		"other address":  {ec2test.Faults{}, "203.0.113.7", []string{`203\.0\.113\.7/32`, "igw-1", "ready for logins", `sky\.allow=`}},
		"no route":       {ec2test.Faults{Route: "none"}, "10.0.0.0/8", []string{`sg-\w+ .*10\.0\.0\.0/8; the subnet subnet-\w+ has no route`}},
	} {
		t.Run(name, func(t *testing.T) {
			u := newUser(t, c.faults)
			u.plainSites(fmt.Sprintf("allow = %q\ncores = 2\ntype = \"c7i.large\"", c.allow))
			u.start("run --max-cost 5 -n 4 true").end(3, c.want...)
			u.clean(2)
		})
	}
}

func TestInstitutionalAccount(t *testing.T) {
	u := newUser(t, ec2test.Faults{Route: "nat-1", Fail: always("SecurityGroupIngress", ec2test.Organisation)})
	u.start("run --max-cost 1 true").end(3, "nat-1", "jump=")

	bastion := u.cloud.Bastion()
	config, _ := os.ReadFile(u.home() + "/.ssh/config")
	u.write(u.home()+"/.ssh/config", "StrictHostKeyChecking accept-new\n"+string(config))
	group := regexp.MustCompile(`sg-\w+`).FindString(u.cloud.CallMoto("CreateSecurityGroup", "GroupName", "campus", "GroupDescription", "campus"))
	u.cloud.CallMoto("AuthorizeSecurityGroupIngress", "GroupId", group, "IpPermissions.1.IpProtocol", "-1", "IpPermissions.1.IpRanges.1.CidrIp", "192.168.0.0/16")
	u.plainSites(fmt.Sprintf("cores = 2\njump = \"alice@%s\"\nsecurity_group = %q\ntags = [\"cost-centre=4711\"]\nkms_key = \"alias/lab\"\nrole = \"reader\"", bastion.Addr, group))
	u.start("run --max-cost 1 -n 4", "bash -c 'echo >/dev/udp/169.254.169.254/80'").end(0) // workers may ask for the role's credentials
	template := u.cloud.Calls("CreateLaunchTemplate")[0]
	for key, want := range map[string]string{
		"NetworkInterface.1.AssociatePublicIpAddress": "false",
		"NetworkInterface.1.SecurityGroupId.1":        group,
		"BlockDeviceMapping.1.Ebs.Encrypted":          "true",
		"BlockDeviceMapping.1.Ebs.KmsKeyId":           "alias/lab",
		"IamInstanceProfile.Name":                     "reader",
		"TagSpecification.1.Tag.2.Value":              "4711",
		"TagSpecification.2.Tag.2.Value":              "4711",
	} {
		if got := template.Get("LaunchTemplateData." + key); got != want {
			t.Errorf("%s = %q, want %q", key, got, want)
		}
	}
	if u.clean(2); len(u.cloud.Calls("CreateSecurityGroup"))+len(u.cloud.Calls("DeleteSecurityGroup")) > 0 {
		t.Error("the run has created or deleted a security group")
	}
}

func TestGPUImage(t *testing.T) {
	u := newUser(t, ec2test.Faults{Refuse: "VcpuLimitExceeded"})
	u.start("run --max-cost 5 --gpus 1 true").end(3, `g4dn\.xlarge`, "L-DB2E81BA")
	if image := u.cloud.Calls("CreateLaunchTemplate")[0].Get("LaunchTemplateData.ImageId"); image != "ami-gpu" {
		t.Errorf("the image is %s, want ami-gpu", image)
	}
	if owner := u.cloud.Calls("DescribeImages")[0].Get("Owner.1"); owner != "amazon" {
		t.Errorf("the image's owner may be %q, want only amazon", owner)
	}
	u.clean(0)
}

func TestDeepCheck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		faults ec2test.Faults
		status int
		want   []string
	}{
		"passes":        {ec2test.Faults{}, 0, []string{`at most \$0\.0\d`, `a worker ran`, `sg-\w+, which .* blocked`, "terminated the on-demand instance"}},
		"no expiry":     {ec2test.Faults{NoExpiry: true}, 1, []string{"still ran", "zorilla gc"}},
		"group ignored": {ec2test.Faults{IgnoreGroup: true}, 1, []string{"sg-default instead of sg-"}},
	} {
		t.Run(name, func(t *testing.T) {
			u := newUser(t, c.faults)
			u.sites(`lifetime = "1m"`)
			u.start("sites check").end(0, "AWSServiceRoleForEC2Fleet", "--deep")
			u.start("sites check --deep").end(1, `--max-cost 0\.0`) // there is no terminal to ask on
			u.clean(0)
			u.start("sites check --deep --max-cost 1").end(c.status, c.want...)
			u.clean(1)
		})
	}
}

// Amazon takes its time at every step, and one zone is full. The run still needs only one order.
func TestDelays(t *testing.T) {
	delays := ec2test.Delays{Lag: 25 * time.Second, Resources: 5 * time.Second, History: 10 * time.Second, Boot: 30 * time.Second}
	u := newUser(t, ec2test.Faults{Delays: delays, FullZone: true})
	u.start("run --max-cost 1 true").end(0)
	for _, action := range []string{"CreateSecurityGroup", "CreateLaunchTemplate"} {
		if n := len(u.cloud.Calls(action)); n != 1 {
			t.Errorf("got %d calls of %s, want 1", n, action)
		}
	}
	u.clean(1)
}

func TestInterruptBeforeGroupIsKnown(t *testing.T) {
	u := newUser(t, ec2test.Faults{Delays: ec2test.Delays{Resources: 40 * time.Second}})
	run := u.start("run --max-cost 1 true")
	u.await("a new security group", func() bool { return len(u.cloud.Calls("AuthorizeSecurityGroupIngress")) > 0 })
	if err := run.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	run.end(130)
	u.clean(0)
}

func TestBareMetal(t *testing.T) {
	u := newUser(t, ec2test.Faults{Delays: ec2test.Delays{Boot: budget.LoginTimeout + 15*time.Second}})
	u.sites("type = \"c5.metal\"\nprice = 5")
	u.start("run --max-cost 10 true").end(0)
	u.clean(1)
}

func TestReplacementAtTheQuota(t *testing.T) {
	u := newUser(t, ec2test.Faults{Quota: 4, Delays: ec2test.Delays{Release: 90 * time.Second}})
	u.sites(`type = "c7i.large"`)
	run := u.start("run --max-cost 5 --array 1-8%4", gated)
	u.await("pilots on two instances", func() bool { return u.pilots() == 2 })
	if err := u.running(2)[1].Host.WriteFile("/run/powered-off", nil, 0o600); err != nil {
		t.Fatal(err)
	}

	u.await("the replacement of the lost instance", func() bool { return u.pilots() == 3 })
	u.open()
	run.end(0)
	u.clean(3)
}

func TestCheckUnderPolicyForTypes(t *testing.T) {
	denyAllBut := func(allowed string) ec2test.Faults {
		return ec2test.Faults{Fail: func(q url.Values) string {
			if q.Get("Action") == "RunInstances" && q.Get("InstanceType") != allowed {
				return ec2test.Organisation
			}
			return ""
		}}
	}
	u := newUser(t, denyAllBut("c7i.large"))
	u.start("sites check").end(0)

	u.cloud.Set(denyAllBut("m7i.large"))
	u.start("sites check").end(1, `c7i\.large`, "service control policy")
}
