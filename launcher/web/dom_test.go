package web_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// A view's handler is a listener, so its result cannot cancel a click on a link inside its element. A new description
// replaces the handler. The suite page clicks the real links in a browser.
func TestHandlersAreListeners(t *testing.T) {
	node, err := exec.LookPath("node")
	if err != nil {
		t.Skip("the test needs Node.js")
	}
	dom, err := os.ReadFile("assets/dom.js")
	if err != nil {
		t.Fatal(err)
	}

	const script = `
		const element = new EventTarget();
		const calls = [];
		for (const name of ["old", "new"]) {
			setAttributes(element, { onclick: () => calls.push(name) && false });
		}
		const proceeds = element.dispatchEvent(new Event("click", { cancelable: true }));
		console.log(calls.join(), proceeds, typeof element.onclick);`
	cmd := exec.CommandContext(t.Context(), node)
	cmd.Stdin = strings.NewReader(string(dom) + script)
	cmd.Env = append(os.Environ(), "NO_COLOR=1")
	output, err := cmd.CombinedOutput()
	if want := "new true undefined\n"; err != nil || string(output) != want {
		t.Errorf("got %q, %v; want %q", output, err, want)
	}
}
