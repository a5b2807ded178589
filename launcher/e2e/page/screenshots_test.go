package page_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
)

var screenshots = flag.String("screenshots", "", "make TestScreenshots save its pictures in this absolute `directory`")

// TestScreenshots takes pictures of every view of a real sweep. The sweep runs on a workstation and two clusters.
// As in the paper's failure experiment, hosts of one cluster are killed, and the other cluster replaces them.
func TestScreenshots(t *testing.T) {
	requireBrowser(t)
	if *screenshots == "" {
		t.Skip("makes pictures: add -screenshots DIRECTORY")
	}
	if err := os.MkdirAll(*screenshots, 0o755); err != nil {
		t.Fatal(err)
	}
	grid := testbed.Clusters(t,
		testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 6, Shared: "/shared"},
		testbed.Spec{Name: "lisa", System: testbed.Slurm, Nodes: 6, Shared: "/shared"})
	das := grid.Clusters[0]
	lisa := grid.Clusters[1]
	u := newUser(t, grid.Net, fmt.Sprintf(`
		[site.lab]
		url = "ssh://%s@%s"
		use = "all"
		slots = 4
		[site.das]
		url = %q
		pilots = 6
		cores = 2
		max_core_hours = 1
		node_timeout = "10s"
		[site.lisa]
		url = %q
		pilots = 6
		cores = 2
		`, grid.Plain.User, grid.Plain.Addr, e2e.QueueURL(das), e2e.QueueURL(lisa)))
	u.zorilla(0, "run", "--site", "lab", "-n", "4", "hostname")
	u.zorilla(0, "run", "--site", "lab", "--array", "1-2000", "echo", "{}")
	diverged := u.start("--site", "lab", "--grid", "lr=1e-3,3e-2", "--grid", "seed=1,2,3", "python3", "train.py", "{lr}", "64", "rmsprop", "{seed}")
	u.wait(diverged, 1)
	free := lisa.Fill(t, time.Hour)
	r := u.start("--memory", "400MB", "--grid", "lr=5e-4,1e-3,2e-3,5e-3,1e-2,2e-2", "--grid", "width=64,128,256,512",
		"--grid", "optimizer=adam,rmsprop,sgd", "--grid", "seed=1,2,3,4,5,6,7,8", "python3", "train.py", "{lr}", "{width}", "{optimizer}", "{seed}")
	awaitProgress := func(tasks int) {
		e2e.Eventually(t, fmt.Sprint(tasks, " tasks have ended"), waitTimeout, func() bool {
			var o view.Overview
			u.get(r.server+"api/runs/"+r.name, &o)
			return o.Done+o.Failed >= tasks
		})
	}
	shoot := func(name, route, selector string, width int) {
		u.resize(width, 900)
		u.visit(route, selector)
		u.await("$$('img').every((image) => image.complete)")
		height, _ := strconv.Atoi(u.eval("$('dialog[open]') ? 900 : Math.max(500, Math.min(1500, document.body.scrollHeight))"))
		u.screenshot(filepath.Join(*screenshots, name+".png"), width, height, 1.5)
	}

	awaitProgress(40)
	shoot("overview-queued", r.name, ".site .notice", 1280)
	awaitProgress(170)
	for _, h := range das.Nodes[:4] {
		if err := das.Kill(h); err != nil {
			t.Fatal(err)
		}
	}
	u.await("$('.pilots .died')")
	awaitProgress(260)
	free()
	u.await("$$('.pilots .up').length === 9")
	shoot("overview-running", r.name, ".pilots .died", 1280)
	shoot("network-running", r.name+"/network", ".node.dead", 1280)
	shoot("runs", "", "tr.link", 1280)
	u.wait(r, 0)

	views := [][3]string{
		{"overview", "/overview", ".site"},
		{"network", "/network", ".node"},
		{"timeline", "/timeline", ".area"},
		{"timeline-zoomed", "/timeline?from=30&to=50", ".bar-label"},
		{"tasks", "/tasks", "tr.link"},
		{"task", "/tasks?task=290", "dialog img"},
		{"results", "/results", ".star"},
		{"efficiency", "/efficiency", ".column"},
	}
	for _, style := range []struct {
		suffix, theme string
		width         int
	}{{"", "light", 1280}, {"-dark", "dark", 1280}, {"-narrow", "light", 400}} {
		u.preferTheme(style.theme)
		for _, v := range views {
			shoot(v[0]+style.suffix, r.name+v[1], v[2], style.width)
		}
	}
	shoot("overview-failed", diverged.name, ".actions .primary", 1280)
	u.resize(1100, 900)
	u.visit(r.name+"/timeline", ".area")
	height, _ := strconv.Atoi(u.eval("Math.round($('.card').getBoundingClientRect().bottom + scrollY + 14)"))
	u.screenshot(filepath.Join(*screenshots, "readme.png"), 1100, height, 1.5)
	u.zorilla(0, "report", "--output", filepath.Join(*screenshots, "report.html"), r.name)
}
