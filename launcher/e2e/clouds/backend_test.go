package clouds_test

import (
	"context"
	"crypto/sha1"
	"fmt"
	"net/netip"
	"net/url"
	"os"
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

// backend returns a backend whose program runs on the user's laptop.
func (u *user) backend() ec2.Backend {
	program := filepath.Join(u.TempDir(), "backend")
	argv := u.grid.Command(u.Context(), slices.Concat([]string{"env", "-i"}, u.env, []string{bin + "/zorilla-backend-ec2"})...).Args
	if err := gattest.WriteProgram(program, []byte("#!/bin/sh\nexec '"+strings.Join(argv, "' '")+"'\n"), 0o700); err != nil {
		u.Fatal(err)
	}
	return ec2.Backend{Path: program}
}

func TestContract(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true})
	open := func() iaas.Cloud {
		l, err := u.backend().Open(t.Context(), gat.Target{URL: &url.URL{Scheme: "ec2", Host: ec2test.Region}})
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

// The user is prompted once for the code of a profile with MFA. A profile with SSO needs no prompt.
func TestProfiles(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true})
	u.env = append(u.env, "AWS_ACCESS_KEY_ID=", "AWS_ENDPOINT_URL_STS="+u.cloud.URL, "AWS_ENDPOINT_URL_SSO="+u.cloud.URL)
	u.write(u.home()+"/.aws/config", `[profile keys]
aws_access_key_id = test
aws_secret_access_key = test
[profile mfa]
source_profile = keys
role_arn = arn:aws:iam::123456789012:role/lab
mfa_serial = arn:aws:iam::123456789012:mfa/me
[profile sso]
sso_session = campus
sso_account_id = 123456789012
sso_role_name = Researcher
[sso-session campus]
sso_start_url = https://campus.invalid/start
sso_region = eu-west-1
`)
	u.sites(`profile = "mfa"`)
	u.start("sites check").end(1, "MFA .*mfa/me")
	for _, code := range []string{"000000", ec2test.MFACode} {
		ask := func(context.Context, string, string, bool) (string, error) { return code, nil }
		l, err := u.backend().Open(t.Context(), gat.Target{URL: &url.URL{Scheme: "ec2", Host: ec2test.Region, RawQuery: "profile=mfa"}, Ask: ask})
		if (err == nil) != (code == ec2test.MFACode) {
			t.Fatalf("login with the code %s: %v", code, err)
		}
		if err == nil {
			l.Close()
		}
	}
	u.start("sites check").end(0) // with the cached credentials
	cached, _ := filepath.Glob(u.home() + "/.cache/zorilla/aws/*")
	if info, err := os.Stat(strings.Join(cached, "")); err != nil || info.Mode() != 0o600 {
		t.Errorf("the cached credentials %v are not one private file: %v", cached, err)
	}

	u.sites(`profile = "sso"`)
	u.start("sites check").end(1, "aws sso login --profile sso")
	u.write(fmt.Sprintf("%s/.aws/sso/cache/%x.json", u.home(), sha1.Sum([]byte("campus"))), `{"accessToken": "t", "expiresAt": "2099-01-01T00:00:00Z"}`)
	u.start("sites check").end(0)
	if calls := u.cloud.Calls("DescribeImages"); calls[len(calls)-1].Get(ec2test.AccessKey) != ec2test.SSOKey {
		t.Error("the credentials from SSO were not used")
	}
}

// A credential_process gets no input, its message is shown, and its output is not.
func TestCredentialHelper(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true})
	const keys = `{"Version": 1, "AccessKeyId": "test", "SecretAccessKey": "hunter2"}`
	u.write(u.home()+"/.aws/config", "[profile vault]\ncredential_process = sh "+u.dir+"/helper\n")
	u.sites(`profile = "vault"`)

	u.write(u.dir+"/helper", "cat >/dev/null; echo '"+keys+"'")
	u.start("sites check").end(0)

	u.write(u.dir+"/helper", "printf 'Enter the code: ' >&2; read -r code || exit 3")
	u.start("sites check").end(1, "Enter the code", "exit status 3", "export-credentials --profile vault")

	u.write(u.dir+"/helper", "echo Welcome; echo '"+keys+"'")
	check := u.start("sites check")
	if check.end(1, "credential_process"); strings.Contains(check.output(), "hunter2") {
		t.Error("the output has the secret key")
	}
}
