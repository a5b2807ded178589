package page_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/web"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
)

// want fails the test unless a JavaScript expression has the given value, in JSON.
func (b *browser) want(expression, want string) {
	b.t.Helper()
	if got := b.eval(expression); got != want {
		b.t.Errorf("%s = %s, want %s", expression, got, want)
	}
}

// eachView opens each view of a sweep in a wide and in a narrow window, which must not scroll sideways.
func (b *browser) eachView(run string) {
	b.t.Helper()
	for _, width := range []int{400, 1280} {
		b.resize(width, 900)
		for _, v := range [][2]string{
			{"overview", ".site"}, {"network", ".node"}, {"timeline", ".area"},
			{"tasks", "tr.link"}, {"results", ".star"}, {"efficiency", ".column"}, {"provenance", ".provenance"},
		} {
			b.visit(run+"/"+v[0], v[1])
			b.await("document.documentElement.scrollWidth <= innerWidth")
			b.want(`/undefined|NaN[^ ]|\[object/.test(document.body.innerText + $$("svg").map((svg) => svg.outerHTML))`, "false")
		}
	}
}

// The page follows a sweep on an SSH host to its end, and then shows each view.
func TestSmokePage(t *testing.T) {
	requireBrowser(t)
	grid := testbed.Clusters(t)
	u := newUser(t, grid.Net, fmt.Sprintf("[site.lab]\nurl = 'ssh://%s@%s'\nuse = 'all'\nslots = 2\n", grid.Plain.User, grid.Plain.Addr))
	script := e2e.GateScript + `echo "{\"loss\": $1}"`
	if err := os.WriteFile(filepath.Join(u.Dir, "gated.sh"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}

	r := u.start("--grid", "x=1,2,3,4", "sh", "gated.sh", "{x}")
	u.await("text('.counts').includes('2 running')")
	u.OpenGates()
	u.wait(r, 0)
	u.await("text('.counts').includes('4 done')")
	u.eachView(r.name)

	u.stopBackground() // the server of --ui stays while its page is open
	u.WantClean(r.name)
}

func TestSweepWithKilledHost(t *testing.T) {
	requireBrowser(t)
	grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 3, Shared: "/shared"})
	das := grid.Clusters[0]
	sites := "[site.lab]\nurl = 'ssh://%s@%s'\nuse = 'all'\nslots = 2\n[site.das]\nurl = %q\npilots = 3\ncores = 2\nnode_timeout = '10s'\n"
	u := newUser(t, grid.Net, fmt.Sprintf(sites, grid.Plain.User, grid.Plain.Addr, e2e.QueueURL(das)))
	free := das.Fill(t, waitTimeout)
	script := "echo started on $(hostname)\n" + e2e.GateScript + `exec python3 train.py "$@"`
	if err := os.WriteFile(filepath.Join(u.Dir, "gated.sh"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	r := u.start("--memory", "400MB", "--grid", "lr=1e-3,1e-2,3e-2", "--grid", "width=64,128", "--grid", "optimizer=adam,rmsprop",
		"--grid", "seed=1,2", "sh", "gated.sh", "{lr}", "{width}", "{optimizer}", "{seed}")

	// The cluster is full at first, and all tasks wait for their gates.
	u.await("text('.site .notice').includes('queued')")
	free()
	u.await("$$('.pilots .up').length === 4 && text('.counts').includes('8 running')")
	u.press("4")
	u.await("$$('tr.link .badge.busy').length === 8")
	u.click("tr.link .badge.busy")
	u.await("text('dialog pre').includes('started on ')")
	u.press("Escape")
	u.await("!$('dialog[open]')")
	u.press("2")
	u.await("$$('.node.pilot').length === 4 && $('.node.hub') && $('path.link.login') && $$('.node .worker').length === 8")
	e2e.Eventually(t, "every link has traffic, and a round-trip time unless it is relayed", waitTimeout, func() bool {
		var network view.Network
		u.get(r.server+"api/runs/"+r.name+"/network", &network)
		return !slices.ContainsFunc(network.Links, func(l view.Link) bool { return l.AToB == 0 || (l.RTT == 0 && l.Kind != "relayed") })
	})

	if err := das.Kill(das.Nodes[0]); err != nil {
		t.Fatal(err)
	}
	u.await("text('.node.dead').includes(%q)", das.Nodes[0].Name)
	u.OpenGates(grid.Plain, das.Nodes[1], das.Nodes[2])
	u.wait(r, 1)

	// The same server shows the run after its end.
	u.press("1")
	u.await("text('.counts').includes('20 done') && text('.counts').includes('4 failed') && $('.actions .primary')")
	check := func() {
		t.Helper()
		u.eachView(r.name)
		u.visit(r.name+"/network", ".node.dead")
		u.visit(r.name+"/timeline", ".zoom .mark.pilot-died")
		u.want("[$$('.area').length, $$('.zoom .wait').length > 0, $$('.zoom .bar').length]", "[2,true,24]")
		u.drag(".zoom", 0.1, 0.2)
		u.await("location.hash.includes('to=') && $$('.zoom .bar').length < 24")

		u.visit(r.name+"/tasks", ".failures")
		u.want("$$('.failures li').length", "1")
		u.click(".failures a")
		u.await("$$('tr.link').length === 4")
		u.visit(r.name+"/tasks?param.width=128&state=done&sort=metric.loss&order=desc", "tr.link")
		u.await("$$('tr.link').length === 10 && text('tr.link:first-child').includes('3e-2')")
		u.visit(r.name+"/tasks", "tr.link")
		u.press("/", "r", "m", "s")
		u.await("$$('tr.link').length === 12")

		u.visit(r.name+"/results", ".star")
		u.want("$$('.best .value').slice(1, 4).map((v) => v.textContent)", `["1e-3","128","adam"]`)
		u.visit(r.name+"/efficiency", ".column")
		u.await("text('.advice').includes('400 MB')")
	}
	check()
	u.visit(r.name+"/tasks", "tr.link")
	u.press("j", "Enter")
	u.await("$('dialog img')?.naturalWidth === 480 && text('dialog pre').includes('epoch 20/20')")
	u.visit("", "tr.link")

	// The report has the same views, and requests nothing.
	report := "file://" + filepath.Join(u.Dir, u.zorilla(0, "report"))
	u.open(report)
	u.call("Network.enable", nil, nil)
	u.open(report)
	check()
	for _, address := range u.requests {
		if address != report && !strings.HasPrefix(address, "data:") {
			t.Errorf("the report requested %s", address)
		}
	}
}

// newLocalUser returns a user whose runs use only the client.
func newLocalUser(t testing.TB) *user {
	t.Helper()
	requireBrowser(t)
	return newUser(t, testbed.Shared(t).Net, "")
}

func TestCancelAndRerun(t *testing.T) {
	u := newLocalUser(t)
	gate := filepath.Join(t.TempDir(), "gate")
	r := u.start("--array", "1-6", "sh", "-c", "[ {} = 1 ] || until [ -e "+gate+" ]; do sleep 0.1; done; echo {}")
	u.await("text('.counts').includes('1 done')")

	u.click(".actions .danger")
	u.await("$('dialog[open]')")
	u.press("Enter") // the button that has the focus declines
	u.await("!$('dialog[open]')")
	if info, err := u.state.Run(r.name); err != nil || info.Ended {
		t.Fatalf("the run has ended without a confirmation: %v", err)
	}
	u.click(".actions .danger")
	u.click("dialog .danger")
	u.wait(r, 130)

	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	u.click(".actions .primary")
	u.await("$('dialog .plan li')")
	u.click("dialog .primary")
	u.await("!location.hash.includes(%q) && $('.run-title .badge.good') && text('.counts').includes('6 done')", r.name)
	u.press("5")
	u.await("$$('.card .point').length === 6") // the results include the task of the first run
}

func TestWithoutToken(t *testing.T) {
	u := newLocalUser(t)
	address, server := u.serve()
	u.open(address)
	u.await("$('.empty')")
	u.zorilla(0, "run", "true")
	u.await("$('tr.link')")

	origin := address[:strings.LastIndex(strings.TrimSuffix(address, "/"), "/")]
	for _, path := range []string{"/", "/api/runs", "/wrong/api/runs"} {
		if status := u.get(origin+path, nil); status != http.StatusForbidden {
			t.Errorf("GET %s: status %d, want 403", path, status)
		}
	}
	server.Process.Kill()
	u.await("$('main .notice.bad')")
}

func TestHostileOutput(t *testing.T) {
	u := newLocalUser(t)
	r := u.start("--array", "1-3", "./hostile.sh", "{}")
	u.wait(r, 1)
	check := func() {
		t.Helper()
		u.eachView(r.name)
		u.visit(r.name+"/tasks", ".failures")
		u.await("text('.failures').includes('<script>')")
		u.visit(r.name+"/tasks?task=1", "dialog pre")
		u.await("text('dialog pre').includes('<script>') && text('dialog .aside').includes('100 MB') && text('dialog .files').includes('<img')")
		u.want("[text('dialog pre').length < 100000, window.pwned, $$('script').length, $$('img[src=x]').length]", "[true,null,2,0]")
	}
	check()
	types := `Promise.all($$("dialog .files a").map(async (a) => (await fetch(a.href)).headers.get("Content-Type"))).then((all) => [...new Set(all)])`
	u.want(types, `["application/octet-stream"]`)

	report := filepath.Join(u.Dir, u.zorilla(0, "report"))
	if info, err := os.Stat(report); err != nil || info.Size() >= web.MaxReport {
		t.Errorf("the report is missing or too large: %v, %v", info, err)
	}
	u.open("file://" + report)
	check()
}

func TestKilledLauncher(t *testing.T) {
	requireBrowser(t)
	farm := testbed.Shared(t)
	host := farm.Hosts()[0]
	u := newUser(t, farm.Net, fmt.Sprintf("[site.lab]\nurl = 'ssh://%s@%s'\nuse = 'all'\nslots = 2\n", host.User, host.Addr))
	t.Cleanup(func() { host.Exec(t.Context(), "rm", "-f", e2e.Gate) })
	r := u.start("--array", "1-8", "sh", "-c", "if [ {} -gt 3 ]; then echo waiting; "+e2e.GateScript+"fi; echo {}")
	u.await("text('.counts').includes('3 done')")
	r.Process.Kill()
	r.Wait()

	// Cut the record in the middle of the last event that reports tasks.
	dir, _ := u.state.RunPath(r.name)
	path := filepath.Join(dir, "events.jsonl")
	events, err := os.ReadFile(path)
	if err == nil {
		err = os.Truncate(path, int64(strings.LastIndex(string(events), `"type":"tasks"`)))
	}
	if err != nil {
		t.Fatal(err)
	}
	u.await("text('.notice.bad').includes('zorilla attach') && $('.notice.warn') && text('.counts').includes('3 done')")
	u.visit(r.name+"/tasks?state=done", "tr.link")
	u.want("$$('tr.link').length", "3")

	attach := u.command("attach", r.name)
	if err := attach.Start(); err != nil {
		t.Fatal(err)
	}
	u.visit(r.name+"/tasks?state=running", "tr.link .badge.busy")
	u.click("tr.link .badge.busy")
	u.await("text('dialog pre').includes('waiting')")
	u.OpenGates(host)
	u.wait(&run{Cmd: attach, name: r.name}, 0)
	u.await("$('dialog .badge.good') && $('.run-title .badge.good')")
	u.eachView(r.name)
	u.visit(r.name+"/timeline", ".mark.taken-over")

	var tasks view.Tasks
	u.get(r.server+"api/runs/"+r.name+"/tasks", &tasks)
	if len(tasks.Rows) != 8 || slices.ContainsFunc(tasks.Rows, func(task view.Task) bool { return task.Result != fmt.Sprint(task.Task) }) {
		t.Errorf("tasks after attach: %+v, want 8 that printed their numbers", tasks.Rows)
	}
}

func TestSessionAndParallelJob(t *testing.T) {
	u := newLocalUser(t)
	u.zorilla(0, "up", "-n", "2")
	r := u.start("-n", "2", "sh", "-c", `echo "rank $ZORILLA_RANK" >&2; exit $ZORILLA_RANK`)
	u.wait(r, 1)
	u.visit(r.name+"/tasks", ".failures")
	u.await("text('.failures').includes('rank 1') && $$('tr.link').length === 2")
	u.visit(r.name+"/network", ".node.pilot")
	u.visit(r.name+"/timeline", ".bar.failed")
	u.visit(r.name+"/overview", ".pilots li")
	u.want("$('.site .badge.good')", "null") // the session may have ended since

	u.click(".run-head .facts a")
	u.await("text('h1').includes('default') && text('tr.link').includes(%q)", r.name)
	u.press("3")
	u.await("$('.area')")
	u.zorilla(0, "down")
}
