package page_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// choose selects an option of the menu that a selector names, by typing the start of its text.
func (b *browser) choose(selector string, keys ...string) {
	b.t.Helper()
	b.await("$(%q)", selector)
	b.eval("$(`" + selector + "`).focus()")
	b.press(keys...)
	b.eval("document.activeElement.blur()")
}

// tab clicks the tab of a view, and waits until an element exists.
func (b *browser) tab(view, selector string) {
	b.t.Helper()
	b.click(".tabs a[href$='/" + view + "']")
	b.await("$(%q)", selector)
}

func TestSearchAndResults(t *testing.T) {
	u := newLocalUser(t)
	u.write("fit.sh", `echo "Began with $1"
		[ $ZORILLA_TASK != 2 ] || echo Diverged early
		[ $ZORILLA_TASK != 3 ] || { printf 'java.lang.Error: no input\n\tat A.main(A.java:3)\n' >&2; exit 1; }
		echo "{\"test\": {\"mAP\": 12347$ZORILLA_TASK.789}}" >metrics.json
		echo '{"epochs": 0.25}'`)
	const model = "models/a-long-prefix-that-all-of-the-models-share/variant-"
	r := u.start("--grid", "decay=0,1e-4,1e-3,1e-1", "--grid", "model="+model+"a,"+model+"b", "sh", "fit.sh", "{decay}", "{model}")
	u.wait(r, 1)

	// The open page gets the extracted columns, and prefers them to a constant.
	u.tab("results", ".star")
	u.zorilla(0, "extract", r.name, "cat", "{}/metrics.json")
	u.await("text('.best .label').includes('test.mAP')")

	const bestIs = "$('.best .value')?.textContent === %q"
	check := func() {
		t.Helper()
		u.tab("results", ".star")
		u.await(bestIs, "123,479")
		u.await("text('.card h2').includes('decay (log scale)') && $$('.axis text').some((t) => t.textContent === '0')")
		u.choose(".best label:nth-child(2) select", "l")
		u.await(bestIs, "123,472")
		u.tab("overview", ".site")
		u.tab("results", ".star")
		u.await(bestIs, "123,472")

		for _, search := range []struct {
			keys []string
			want string
		}{
			{[]string{"d", "I", "v"}, "2"},
			{[]string{"7"}, "7"},
		} {
			u.tab("overview", ".site")
			u.press("/")
			u.await("document.activeElement.type === 'search'")
			u.press(search.keys...)
			u.await(listedAre, search.want)
		}

		u.click("a.clear")
		u.await("$$('tr.link').length === 8 && text('.failures').includes('no input') && text('tr.link').includes('/variant-b')")
		x, y := u.point("tr.link:last-child td:nth-child(4) [data-tip]", 0.5)
		u.call("Input.dispatchMouseEvent", object{"type": "mouseMoved", "x": x, "y": y}, nil)
		u.await("!$('.tip').hidden && text('.tip') === %q", model+"b")

		u.resize(375, 800)
		u.tab("network", ".node.launcher")
		u.want("text('.node.launcher')", `"Launcher"`)
		u.want("$('.node.launcher').getBBox().width <= 22", "true")
		u.eachView(r.name)
	}
	check()
	u.open("file://" + filepath.Join(u.Dir, u.zorilla(0, "report")))
	check()
}

func TestFilterOutdated(t *testing.T) {
	u := newLocalUser(t)
	u.write("fit.sh", "echo $1")
	r := u.start("--array", "1-2", "sh", "fit.sh", "{}")
	u.wait(r, 0)
	u.write("fit.sh", "echo -$1")
	u.zorilla(0, "rerun", "--keep-outdated", "--array", "1-3")

	check := func() {
		t.Helper()
		u.await("text('.facts').includes('2 runs')")
		u.tab("tasks", "option[value=outdated]")
		u.choose(".filters select", "o")
		u.await("$$('tr.link').length === 2 && $$('tr.link .badge.warn').length === 2")
	}
	check()
	u.open("file://" + filepath.Join(u.Dir, u.zorilla(0, "report")))
	check()
}

func TestStoppingAndKilledRun(t *testing.T) {
	u := newLocalUser(t)
	r := u.start("--array", "1", "sh", "-c", "trap '' TERM; echo {}; exec sleep 600")
	u.visit(r.name+"/tasks?task=1", "dialog pre")
	u.press("Escape")
	u.await("!$('dialog[open]')")
	u.click(".actions .danger")
	u.click("dialog .danger")
	u.await("text('.run-title .badge').includes('stopping') && !$('.actions .danger')")

	e2e.Eventually(t, "the launcher has shown that it is alive after four seconds", waitTimeout, func() bool {
		info, _ := u.state.Run(r.name)
		return info.LastAlive().Sub(info.Time) > 4*time.Second
	})
	r.Process.Kill()
	r.Wait()
	u.await(`Number(text('.facts').match(/at least ([\d.]+) s/)?.[1]) >= 4`)
}

func TestCancelledTasks(t *testing.T) {
	u := newLocalUser(t)
	r := u.start("--array", "1-4", "sh", "-c", "[ {} = 1 ] || exec sleep 600")
	u.await("text('.counts').includes('1 done')")
	u.zorilla(0, "cancel", "--drop", r.name, "4")
	u.zorilla(0, "cancel", r.name, "2-3")
	u.wait(r, 4)

	check := func() {
		t.Helper()
		u.tab("overview", ".run-title .badge.warn")
		u.await("$$('.counts li').map((li) => li.textContent).join() === '1 done,2 cancelled' && text('.stats').includes('3 of 3 tasks')")
		u.click(".counts li:last-child a")
		u.await("$('.filters select')?.value === 'cancelled' && $$('tr.link .badge.idle').length === 2")
	}
	check()
	u.open("file://" + filepath.Join(u.Dir, u.zorilla(0, "report")))
	check()
}
