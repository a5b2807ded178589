package unusualhosts_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// defaultStartups restores OpenSSH's default limit on unauthenticated connections on a host. From ten
// connections on, the server refuses some.
func defaultStartups(t *testing.T, h *testbed.Host) {
	t.Helper()
	if _, err := h.Exec(t.Context(), "sed", "-i", "s/^MaxStartups .*/MaxStartups 10:30:100/", "/etc/ssh/sshd_config"); err != nil {
		t.Fatal(err)
	}
	if err := h.RestartSSHD(); err != nil {
		t.Fatal(err)
	}
}

// wantNoneRefused checks that a host's sshd has accepted the given number of logins and dropped no
// connection.
func wantNoneRefused(t *testing.T, h *testbed.Host, logins int) {
	t.Helper()
	if n, err := h.LoginCount(t.Context()); err != nil || n != logins {
		t.Errorf("%d logins on %s, %v; want %d", n, h.Name, err, logins)
	}
	log, err := h.Exec(t.Context(), "cat", "/var/log/sshd.log")
	if err != nil {
		t.Error(err)
	}
	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, "MaxStartups") || strings.Contains(line, "drop connection") {
			t.Errorf("sshd on %s: %s", h.Name, strings.TrimSpace(line))
		}
	}
}

// placePilots puts a pilot binary on each host, as an earlier run with a cache would. Uploading it to fifty
// hosts on this machine would take too long. The returned function removes the binaries.
func placePilots(t *testing.T, hosts []*testbed.Host) (remove func()) {
	t.Helper()
	finder := binary.New(binary.Options{})
	t.Cleanup(func() { finder.Close() })
	binary, err := finder.Find(t.Context(), "linux/amd64")
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(binary.Path)
	if err != nil {
		t.Fatal(err)
	}
	shell := func(h *testbed.Host, text string) string {
		out, err := h.ExecAs(t.Context(), h.User, "sh", "-c", text)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(out))
	}
	for _, h := range hosts {
		dir := shell(h, `d=/tmp/zorilla-$(id -u); mkdir -m 700 "$d" && echo "$d"`)
		if err := h.WriteFile(dir+"/incoming", data, 0o755); err != nil {
			t.Fatal(err)
		}
		shell(h, fmt.Sprintf("cd %s && cp incoming pilot-%s && chmod 700 pilot-* && rm -f incoming", dir, binary.Digest))
	}
	return func() {
		for _, h := range hosts {
			shell(h, "rm -f /tmp/zorilla-$(id -u)/pilot-*; rmdir /tmp/zorilla-$(id -u)")
		}
	}
}

// loginsAtOnce returns the number of logins of a run, and the largest number that were in progress at the
// same time.
func loginsAtOnce(r receipt.Receipt) (all, most int) {
	type change struct {
		at time.Time
		by int
	}
	var changes []change
	for _, s := range r.Sites {
		for _, op := range s.Operations {
			if op.Op == gat.OpLogIn {
				all += op.Count
				changes = append(changes, change{op.First, 1}, change{op.Last.Add(time.Duration(op.Seconds * float64(time.Second))), -1})
			}
		}
	}
	slices.SortFunc(changes, func(a, b change) int {
		if c := a.at.Compare(b.at); c != 0 {
			return c
		}
		return a.by - b.by
	})
	now := 0
	for _, c := range changes {
		now += c.by
		most = max(most, now)
	}
	return all, most
}

// Fifty sites share one server that refuses connections when more than ten are logging in. No connection
// is refused, and each site needs one login.
func TestFiftySitesOfOneServer(t *testing.T) {
	farm := testbed.SSH(t)
	defaultStartups(t, farm.Plain)
	b := e2e.NewBench(t, farm)
	const n = 50
	var sites strings.Builder
	for i := range n {
		fmt.Fprintf(&sites, "[site.s%d]\nurl = %q\nslots = 1\nhub = \"none\"\ncache = '20GB'\n", i, b.URL(farm.Plain))
	}
	checked := 0
	for _, c := range check.Sites(t.Context(), b.Sites(sites.String()), check.Options{Access: b.Access()}) {
		if c.Usable {
			checked++
		} else {
			t.Errorf("site %s: %q", c.Site, c.Problems)
		}
	}
	wantNoneRefused(t, farm.Plain, checked)
	r, _ := b.Run(workload.Job{App: b.Script("echo here\n"), Workers: n, Min: n}, sites.String(), nil)
	e2e.WantOK(t, r)
	wantNoneRefused(t, farm.Plain, checked+n)
	receipt := e2e.Receipt(t, r)
	if logins, most := loginsAtOnce(receipt); logins != n || most > 10 {
		t.Errorf("%d logins, at most %d at a time; want %d and 10", logins, most, n)
	} else {
		t.Logf("%d logins, at most %d at a time", logins, most)
	}
	if receipt.Total.Logins != n || receipt.Total.Refused != 0 || len(receipt.ReadErrors) > 0 {
		t.Errorf("receipt: total %+v, unread %q", receipt.Total, receipt.ReadErrors)
	}
	for _, s := range receipt.Sites {
		if s.Check != "clean" {
			t.Errorf("site %s: %s", s.Site, s.Check)
		}
	}
}

// Fifty hosts are behind one head node. The run logs in once to the head node and once to each host.
func TestFiftyHostsBehindOne(t *testing.T) {
	const n = 50
	w := testbed.WideArea(t, testbed.Place{Name: "big", Inner: n})
	big := w.Sites[0]
	w.SetRTT(w.Local, big, 20*time.Millisecond)
	for _, h := range append(slices.Clone(big.Inner), big.Head) {
		defaultStartups(t, h)
	}
	b := e2e.NewBenchIn(t, w.Net)
	remove := placePilots(t, append(slices.Clone(big.Inner), big.Head))
	r, _ := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: n, Min: n}, b.Cluster(big, ""), nil)
	if e2e.WantOK(t, r); t.Failed() {
		t.FailNow() // the hosts are removed when the test ends
	}
	for _, h := range append(slices.Clone(big.Inner), big.Head) {
		wantNoneRefused(t, h, 1)
	}
	hosts := make(map[string]bool)
	for rank := range n {
		hosts[strings.TrimSpace(b.Stdout(r, rank))] = true
	}
	if len(hosts) != n {
		t.Errorf("workers ran on %d hosts, want %d", len(hosts), n)
	}
	receipt := e2e.Receipt(t, r)
	logins, most := loginsAtOnce(receipt)
	if logins != n+1 || most > 10 {
		t.Errorf("%d logins, at most %d at a time; want %d and 10", logins, most, n+1)
	}
	t.Logf("%d logins, at most %d at a time", logins, most)
	ports := 0
	for _, op := range receipt.Sites[0].Operations {
		if op.Op == record.OpListen {
			ports += op.Count
		}
	}
	if ports == 0 {
		t.Error("the receipt lists no port of the hub")
	}
	remove()
	b.WantClean(r.Run)
}

// BenchmarkCheckSites checks twenty hosts that are 50 ms away, and compares that with running true on one
// of them with the system's ssh. It also checks one host at a greater distance; the difference gives the
// number of round trips of a check.
func BenchmarkCheckSites(b *testing.B) {
	const n, rtt = 20, 50 * time.Millisecond
	var places []testbed.Place
	for i := range n {
		places = append(places, testbed.Place{Name: "site" + string(rune('a'+i)), Inbound: testbed.Anything})
	}
	w := testbed.WideArea(b, places...)
	x := e2e.NewBenchIn(b, w.Net)
	var text strings.Builder
	for _, s := range w.Sites {
		w.SetRTT(w.Local, s, rtt)
		fmt.Fprintf(&text, "[site.%s]\nurl = %q\n", s.Name, x.URL(s.Head))
	}
	list := x.Sites(text.String())
	timeCheck := func(list []*sites.Site) time.Duration {
		began := time.Now()
		for _, c := range check.Sites(b.Context(), list, check.Options{Access: x.Access()}) {
			if !c.Usable || c.Platform == "" || c.Forwarding == "" {
				b.Fatalf("%+v", c)
			}
		}
		return time.Since(began)
	}
	ssh := func() time.Duration {
		ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		if out, err := w.Command(ctx, "ssh", "-F", w.SSHConfig, w.Sites[0].Head.Name, "true").CombinedOutput(); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
		return time.Since(began)
	}
	for b.Loop() {
		all := time.Hour
		one := time.Hour
		baseline := time.Hour
		for range 5 {
			all = min(all, timeCheck(list))
			one = min(one, timeCheck(list[:1]))
			baseline = min(baseline, ssh())
		}
		w.SetRTT(w.Local, w.Sites[0], rtt+200*time.Millisecond)
		far := time.Hour
		farBaseline := time.Hour
		for range 3 {
			far = min(far, timeCheck(list[:1]))
			farBaseline = min(farBaseline, ssh())
		}
		w.SetRTT(w.Local, w.Sites[0], rtt)
		b.ReportMetric(all.Seconds(), "s/20-sites")
		b.ReportMetric(one.Seconds(), "s/1-site")
		b.ReportMetric(baseline.Seconds(), "s/ssh-true")
		b.ReportMetric(all.Seconds()/baseline.Seconds(), "x-ssh-true")
		b.ReportMetric((far-one).Seconds()/0.2, "round-trips")
		b.ReportMetric((farBaseline-baseline).Seconds()/0.2, "round-trips-ssh")
		b.ReportMetric(0, "ns/op")
	}
}
