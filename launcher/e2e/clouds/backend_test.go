package clouds_test

import (
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

func TestContract(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true})
	program := filepath.Join(u.dir, "backend")
	argv := u.grid.Command(t.Context(), slices.Concat([]string{"env", "-i"}, u.env, []string{bin + "/zorilla-backend-ec2"})...).Args
	if err := os.WriteFile(program, []byte("#!/bin/sh\nexec '"+strings.Join(argv, "' '")+"'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	open := func() iaas.Cloud {
		l, err := ec2.Backend{Path: program}.Open(t.Context(), gat.Target{URL: &url.URL{Scheme: "ec2", Host: ec2test.Region}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l.(iaas.Cloud)
	}
	f := iaas.Firewall{Tags: iaas.Tags{Run: "run", Site: "sky", Owner: "me", Expires: time.Now().Add(time.Hour)}, Allow: []netip.Prefix{netip.MustParsePrefix("203.0.113.7/32")}}
	gattest.TestCloud(t, open, iaas.Query{Types: []string{"t3.micro"}}, f)
	if u.clean(2); u.cloud.Calls("CreateLaunchTemplate")[0].Get("LaunchTemplateData.CreditSpecification.CpuCredits") != "standard" {
		t.Error("the launch template allows a burstable instance to buy CPU credits")
	}

	// The launcher's public address changes.
	f.Network = u.cloud.Calls("CreateSecurityGroup")[0].Get("VpcId")
	for _, address := range []string{"203.0.113.7/32", "198.51.100.9/32"} {
		f.Allow[0] = netip.MustParsePrefix(address)
		made, err := open().Admit(t.Context(), f)
		_, rules, _ := strings.Cut(u.cloud.CallMoto("DescribeSecurityGroups", "GroupId.1", made.ID), "<ipPermissions>")
		rules, _, _ = strings.Cut(rules, "</ipPermissions>")
		if err != nil || !strings.Contains(rules, address) || strings.Count(rules, "<cidrIp>") != 1 || !strings.Contains(rules, made.ID) {
			t.Errorf("want SSH only from %s and from the group's members; got the rules %s, error %v", address, rules, err)
		}
	}
}

// The script that checks expiry on a real account also succeeds against the emulated provider.
func TestProveExpiry(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true})
	python, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	if err != nil {
		t.Fatal(err)
	}
	cmd := u.grid.Command(t.Context(), string(python), "../../../examples/cloud/prove_expiry.py", "ec2://"+ec2test.Region, "40")
	cmd.Env = append(u.env, "PATH="+bin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
	u.clean(2)
}
