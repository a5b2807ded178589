package page_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func (u *user) write(name, content string) {
	u.T.Helper()
	if err := os.WriteFile(filepath.Join(u.Dir, name), []byte(content), 0o600); err != nil {
		u.T.Fatal(err)
	}
}

func (u *user) remove(name string) {
	u.T.Helper()
	if err := os.RemoveAll(filepath.Join(u.Dir, name)); err != nil {
		u.T.Fatal(err)
	}
}

func TestPageFollowsReruns(t *testing.T) {
	u := newLocalUser(t)
	u.write("fit.sh", "echo $1")
	r := u.start("--grid", "x=1,2,3", "sh", "fit.sh", "{x}")
	u.wait(r, 0)
	u.visit(r.name+"/results", ".star")
	const bestIs = "$$('.best .value')[1]?.textContent === %q"
	u.await(bestIs, "1")

	// The marks of outdated results outlive the server, and their advice names the sweep.
	u.write("fit.sh", "echo -$1")
	u.zorilla(0, "rerun", "--keep-outdated")
	u.await("$('.view .notice.warn code')")
	address, _ := u.serve()
	u.open(address + "#/" + r.name + "/results")
	u.await("text('.view .notice.warn code').endsWith(%q)", r.name)
	advice := strings.Fields(strings.Trim(u.eval("text('.view .notice.warn code')"), `"`))
	u.zorilla(0, "run", "--array", "1", "echo", "{}")
	u.zorilla(0, advice[1:]...)
	u.await(bestIs+" && !$('.view .notice.warn')", "3")

	u.zorilla(0, "rerun", "--grid", "x=1,2,3,4", r.name)
	check := func() {
		t.Helper()
		u.await(bestIs+" && text('.command').includes('x=1,2,3,4')", "4")
		u.visit(r.name+"/efficiency", ".core-time")
		u.await("text('.core-time').includes('3 runs')")
		u.eachView(r.name)
	}
	check()
	u.open("file://" + filepath.Join(u.Dir, u.zorilla(0, "report", r.name)) + "#/" + r.name + "/results")
	check()
}

func TestRerunDialog(t *testing.T) {
	u := newLocalUser(t)
	u.write("a.in", "ok")
	u.write("b.in", "bad")
	u.write("shared", "old")
	r := u.start("--each", "*.in", "grep", "ok", "{}")
	u.wait(r, 1)
	ask := func() {
		t.Helper()
		u.await("$('.actions .rerun') && !$('dialog[open]')")
		u.click(".actions .rerun")
	}

	u.write("a.in", "ok again")
	for _, name := range []string{"c", "d", "e", "f", "g"} {
		u.write(name+".in", "ok")
	}
	ask()
	u.await("$$('dialog .plan li').length === 3 && text('dialog .plan').includes('3-7')")
	u.click("dialog .primary")
	u.await("text('.counts').includes('6 done') && text('.counts').includes('1 failed')")

	// The work disappears while the dialog is open.
	ask()
	u.await("$$('dialog .plan li').length === 1")
	u.remove("b.in")
	u.click("dialog .primary")
	u.await("$('dialog .messages .notice') && !$('dialog .primary')")
	u.press("Escape")
	ask()
	u.await("$('dialog .messages .notice') && !$('dialog .primary') && !$('dialog .plan li')")
	u.press("Escape")

	u.write("shared", "new")
	ask()
	u.await("$('dialog .keep') && !$('dialog .primary')")
	u.click("dialog .repeat")
	u.await("$('dialog .primary') && text('dialog .plan').includes('shared')")
	u.press("Escape")

	u.write("zorilla-last/runs/tasks.jsonl", "damaged\n")
	ask()
	u.await("text('dialog .notice.bad').includes('tasks.jsonl') && !$('dialog .primary')")
}

func TestReusedOutputDirectory(t *testing.T) {
	u := newLocalUser(t)
	r := u.start("--out", "res", "--array", "1", "sh", "-c", "echo first {} | tee result")
	u.wait(r, 0)
	u.remove("res")
	u.zorilla(0, "run", "--out", "res", "--array", "1", "sh", "-c", "echo second {} | tee result")

	u.visit(r.name+"/tasks?task=1", "dialog .notice.warn")
	u.await("$('main .notice.warn') && !$('.actions .rerun')")
	u.want("[document.body.innerText.includes('second'), $$('dialog .files a').length]", "[false,0]")
}
