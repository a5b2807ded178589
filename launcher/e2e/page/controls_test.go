package page_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// recordLargeSweep writes the record of a sweep with 60 tasks on 30 hosts, which has asked for far too much memory. Task N
// prints N, except for the last, which fails.
func (u *user) recordLargeSweep() (run string) {
	u.T.Helper()
	const hosts = 30
	sweep := &tasks.Sweep{Params: []tasks.Param{{Name: "x"}}}
	for i := range 2 * hosts {
		sweep.Params[0].Values = append(sweep.Params[0].Values, fmt.Sprint(i+1))
	}
	r := viewtest.NewRun(u.T, u.state, record.RunStarted{Workers: hosts, Sites: []string{"das"}, Memory: 64 << 30, Cores: 1}, sweep)

	overlay := record.Overlay{Nodes: []record.OverlayNode{{ID: "me", Role: wire.RoleLauncher}}}
	for i := range hosts {
		host := fmt.Sprint("node", i)
		r.At(1, viewtest.PilotUp("das", host, 1), viewtest.Worker(i, 1, "das", host, record.WorkerRunning))
		overlay.Nodes = append(overlay.Nodes, record.OverlayNode{ID: host, Role: wire.RolePilot, Site: "das", Host: host, Slots: 1})
	}
	if err := overlay.Save(r.Path); err != nil {
		u.T.Fatal(err)
	}

	for i := range sweep.Count() {
		task := record.TaskEnded{Task: i + 1, Seconds: 1000, Result: fmt.Sprint(i + 1), Usage: tasks.Usage{CPU: 900, Memory: int64(i+1) << 20}}
		if task.Task == sweep.Count() {
			task.Exit = 1
		}
		r.At(float64(1001+i/hosts*1000), record.TasksEnded{Site: "das", Host: fmt.Sprint("node", i%hosts), Tasks: []record.TaskEnded{task}})
	}
	r.At(2002, record.RunEnded{Outcome: record.OutcomeApp, Exit: 1, Out: r.Out, Error: "a task failed", Failures: hint.Failures{{Text: "a task failed"}}})
	r.Kill()
	return r.Name
}

// A step clicks an element, and then waits for a condition.
type step struct{ click, then string }

func (b *browser) clickThrough(steps []step) {
	b.t.Helper()
	for _, s := range steps {
		b.click(s.click)
		b.await("%s", s.then)
	}
}

// shows returns the condition that the panel of a task is open.
func shows(task int) string {
	return fmt.Sprintf("text('dialog[open] h2').startsWith('Task %d ') && $('dialog dl')", task)
}

// firstIs returns the condition that the list starts with a task.
func firstIs(task int) string {
	return fmt.Sprintf("$('.filters') && text('tr.link:first-child td:first-child') === '%d'", task)
}

var closePanel = step{"dialog.panel .card-head button", "!$('dialog[open]') && !location.hash.includes('task=')"}

func TestButtonsAndLinksOfViews(t *testing.T) {
	u := newLocalUser(t)
	run := u.recordLargeSweep()
	address, _ := u.serve()
	u.preferTheme("light")
	u.open(address)

	const isOverview = "$('.counts')"
	toOverview := step{".tabs a[href$='/overview']", isOverview}
	u.clickThrough([]step{
		{".top button", "document.documentElement.dataset.theme === 'dark'"},
		{".top button", "document.documentElement.dataset.theme === 'light'"},
		{"tr.link a", isOverview},
		{".crumbs a", "$('td.progress')"},
		{"td.progress", isOverview},

		{".notice.bad a", firstIs(60)},
		toOverview,
		{".counts li:first-child a", firstIs(1) + " && $('.filters select').value === 'done'"},
		toOverview,
		{".notice.warn a", "$('.advice')"},

		{"tr.link a", shows(60)},
		closePanel,
		{"tr.link:nth-child(2) td:nth-child(4)", shows(59)},
		closePanel,
		{".card-head a", firstIs(60)},

		{"th a[href*='sort=task']", firstIs(1)},
		{"[aria-label='Next page']", firstIs(51)},
		{"[aria-label='Previous page']", firstIs(1)},
		{"th a[href*='sort=task']", firstIs(60)},
		{"tr.link a", shows(60)},
		closePanel,
		{".failures a", "$$('tr.link').length === 1"},
		{".failures a", "$$('tr.link').length === 50"},

		{".tabs a[href$='/results']", "$('.star')"},
		{".best .stat a", shows(1)},
		closePanel,
		{"path.star[data-tip]", shows(1)},
		closePanel,
		{"circle.point[data-tip^='task 30']", shows(30)},
		closePanel,
		{"tr.link:nth-child(2) a", shows(2)},
		closePanel,
		{"tr.link:nth-child(3) strong", shows(3)},
		closePanel,

		{".tabs a[href$='/network']", "$$('.node.pilot').length === 1"},
		{".toggle", "$$('.node.pilot').length === 30"},
		{".toggle", "$$('.node.pilot').length === 1"},

		{".tabs a[href$='/timeline']", "$$('.zoom .bar').length === 60"},
		{".bar.failed", shows(60)},
		closePanel,
	})

	// The run took 2002 seconds. The buttons move the window that is drawn, so each step waits for the next drawing.
	const windowIs = "[...new URLSearchParams(location.hash.split('?')[1]).values()].map(Math.round).join() === %q && text('.axis') !== %s"
	for _, move := range []struct{ button, window string }{
		{"[aria-label='Zoom in']", "601,1401"},
		{"[aria-label='Earlier']", "200,1001"},
		{"[aria-label='Later']", "601,1401"},
		{".card-head .buttons button:last-child", ""},
		{"[aria-label='Zoom in']", "601,1401"},
		{"[aria-label='Zoom in']", "841,1161"},
		{"[aria-label='Zoom out']", "601,1401"},
	} {
		before := u.eval("text('.axis')")
		u.click(move.button)
		u.await(windowIs, move.window, before)
	}

	// Each dead end has a way out.
	u.visit(run+"/tasks?site=none", "p.none")
	u.clickThrough([]step{{"p.none a", firstIs(1)}})
	u.visit(run+"/tasks?sort=none", ".empty")
	u.clickThrough([]step{{".empty a", firstIs(1)}})
	u.visit(strings.Repeat("x", len(run)), ".empty")
	u.clickThrough([]step{{".empty a", "$('td.progress')"}})
}

func TestButtonsAndLinksOfReruns(t *testing.T) {
	u := newLocalUser(t)
	u.write("fit.sh", "[ $1 = 1 ]")
	r := u.start("--array", "1-2", "sh", "fit.sh", "{}")
	u.wait(r, 1)
	u.write("fit.sh", "true")

	u.clickThrough([]step{{".actions .rerun", "$('dialog .keep')"}})

	// The late event of a closed dialog does not close the next one.
	const reopen = `new Promise((resolve) => {
		$("dialog.confirm").addEventListener("close", () => setTimeout(() => resolve($("dialog.confirm").open)), { once: true });
		$("dialog.confirm .buttons button").click();
		$(".actions .rerun").click();
	})`
	u.want(reopen, "true")
	u.await("$('dialog .keep')")

	u.clickThrough([]step{
		{"dialog.confirm .buttons button", "!$('dialog[open]')"},
		{".actions .rerun", "$('dialog .keep')"},
		{"dialog .keep", "$('dialog .primary') && text('dialog p').includes('--keep-outdated')"},
		{"dialog .primary", "text('.facts').includes('2 runs') && $('.run-title .badge.good')"},
		{".tabs a[href$='/provenance']", "$$('.provenance').length === 2"},
		{"details summary", "$('details').open && $('details pre').offsetHeight > 0"},
		{".card-head a", fmt.Sprintf("location.hash === '#/%s' && $('.counts')", r.name)},
	})
}
