package page_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// listedAre is the condition that the list has the tasks with the given numbers, separated by commas.
const listedAre = "$$('tr.link td:first-child').map((td) => td.textContent).join() === %q"

// typeSelector replaces the text of the field for a selector.
func (b *browser) typeSelector(text string) {
	b.t.Helper()
	b.click("input[name=select]")
	b.eval("document.activeElement.select()")
	b.press(strings.Split(text, "")...)
	b.await("new URLSearchParams(location.hash.split('?')[1]).get('select') === %q", text)
}

// closeDialog clicks the first button of the question.
func (b *browser) closeDialog() {
	b.t.Helper()
	b.click("dialog.confirm .buttons button")
	b.await("!$('dialog[open]')")
}

func TestCancelAndRerunSelected(t *testing.T) {
	u := newLocalUser(t)
	gate := filepath.Join(t.TempDir(), "gate")
	u.write("task.sh", "[ $ZORILLA_TASK = 1 ] || until [ -e \"$GATE\" ]; do sleep 0.1; done; echo $2")
	r := u.start("--env", "GATE="+gate, "--site", "local:", "--set", "slots=1",
		"--grid", "model=a b,c", "--grid", "seed=1,2,3", "sh", "task.sh", "{model}", "{seed}")
	u.await("text('.counts').includes('1 done') && text('.counts').includes('1 running')")
	u.tab("tasks", ".cancel-tasks")

	// Without a valid selector, or with another filter, the buttons do nothing.
	const areDisabled = "$$('.selected button:disabled').length === 2"
	u.await(areDisabled)
	u.click(".cancel-tasks")
	u.want("$('dialog[open]')", "null")
	u.typeSelector(" ")
	u.await(areDisabled+" && "+listedAre, "1,2,3,4,5,6")
	u.typeSelector("seed=7")
	u.await(areDisabled+" && text('.selected .notice').includes('seed=\"7\"') && "+listedAre, "")
	u.typeSelector("model='a b' seed=1,3")
	u.await("!$('.selected button:disabled') && "+listedAre, "1,3")
	u.choose(".filters select", "d")
	u.await(areDisabled+" && $('.selected .notice') && "+listedAre, "1")
	u.choose(".filters select", "a")
	u.await("!$('.selected button:disabled') && "+listedAre, "1,3")

	// A rerun is refused while the sweep runs.
	u.click(".rerun-tasks")
	u.await("text('dialog .notice.bad').includes(%q) && !$('dialog .primary')", "zorilla attach "+r.name)
	u.closeDialog()

	// The count omits the task that is done. Declining cancels nothing.
	u.click(".cancel-tasks")
	u.await("text('dialog .danger').includes('1 task')")
	u.closeDialog()
	u.typeSelector("1")
	u.await(listedAre, "1")
	u.click(".cancel-tasks:enabled")
	u.await("text('dialog p').includes('done') && !$('dialog .danger')")
	u.closeDialog()

	// The confirmation applies to the tasks in the question, although another one runs by then.
	u.typeSelector("state=running")
	u.await(listedAre, "2")
	u.click(".cancel-tasks:enabled")
	u.await("text('dialog .danger').includes('1 task')")
	u.zorilla(0, "cancel", r.name, "2")
	u.await(listedAre, "3")
	u.click("dialog .danger")
	u.await("text('dialog h2').includes('0 tasks')")
	u.closeDialog()

	u.typeSelector("model=c")
	u.await(listedAre, "4,5,6")
	u.click(".cancel-tasks:enabled")
	u.await("text('dialog .danger').includes('3 tasks')")
	u.click("dialog .danger")
	u.await("!$('dialog .danger') && text('dialog .messages').includes('4-6')")
	u.closeDialog()
	u.await("$$('tr.link .badge').filter((b) => b.textContent.includes('cancelled')).length === 3")
	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	u.wait(r, 4)

	u.typeSelector("seed=1")
	u.await(listedAre+" && $('.run-title .badge.warn')", "1,4")
	u.click(".rerun-tasks:enabled")
	u.await("$$('dialog .plan li').length === 2 && text('dialog .messages').includes('2 of 6')")
	u.click("dialog .primary")
	u.await("!location.hash.includes(%q) && $('.run-title .badge.good')", r.name)
	u.await("$$('.counts li').map((li) => li.textContent).join() === '3 done,3 cancelled'")

	u.open("file://" + filepath.Join(u.Dir, u.zorilla(0, "report")) + "#/" + r.name + "/tasks?select=1")
	u.await(listedAre, "1,2,3,4,5,6")
	u.want("$$('.selected, .actions button').length", "0")
}
