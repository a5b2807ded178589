package page_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// waitTimeout bounds every wait for the browser or for a run.
const waitTimeout = 2 * time.Minute

// A browser is a headless Chromium with one tab, which the test drives with the DevTools protocol. The protocol
// is JSON over a pipe, and this suite needs about ten of its methods. A client library would add hundreds of
// thousands of generated lines to every build of the tests.
type browser struct {
	t        testing.TB
	pid      int
	commands *os.File
	replies  *os.File
	reader   *bufio.Reader
	lastID   int
	session  string

	problems []string // exceptions, dialogs, and violations of the content security policy
	requests []string // the address of every request
}

// startBrowser starts Chromium on the client of a network, which has no route to the internet.
func startBrowser(t testing.TB, net *testbed.Net) *browser {
	t.Helper()
	theirCommands, commands, err1 := os.Pipe()
	replies, theirReplies, err2 := os.Pipe()
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	cmd := net.Command(t.Context(), "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars",
		"--disable-background-networking", "--disable-component-update", "--no-first-run", "--no-proxy-server",
		"--remote-debugging-pipe", "--user-data-dir="+home, "about:blank")
	cmd.Env = append(os.Environ(), "HOME="+home)
	cmd.ExtraFiles = []*os.File{theirCommands, theirReplies}
	cmd.Cancel = commands.Close // the browser exits when its pipe closes, also if the test is killed
	err := cmd.Start()
	theirCommands.Close()
	theirReplies.Close()
	if err != nil {
		t.Fatal(err)
	}
	b := &browser{t: t, pid: cmd.Process.Pid, commands: commands, replies: replies, reader: bufio.NewReader(replies)}
	t.Cleanup(func() {
		cmd.Wait()
		replies.Close()
		for _, problem := range b.problems {
			t.Errorf("the browser reported: %s", problem)
		}
	})
	var target struct{ TargetID, SessionID string }
	b.call("Target.createTarget", object{"url": "about:blank"}, &target)
	b.call("Target.attachToTarget", object{"targetId": target.TargetID, "flatten": true}, &target)
	b.session = target.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		b.call(domain+".enable", nil, nil)
	}
	b.resize(1280, 900)
	return b
}

type object = map[string]any

// call calls a method, and handles the events that arrive before its reply. Result may be nil.
func (b *browser) call(method string, params object, result any) {
	b.t.Helper()
	if err := b.try(method, params, result); err != nil {
		b.t.Fatalf("%s %v: %v", method, params, err)
	}
}

func (b *browser) try(method string, params object, result any) error {
	b.lastID++
	command := object{"id": b.lastID, "method": method}
	if params != nil {
		command["params"] = params
	}
	if b.session != "" {
		command["sessionId"] = b.session
	}
	data, _ := json.Marshal(command)
	if _, err := b.commands.Write(append(data, 0)); err != nil {
		return err
	}
	b.replies.SetReadDeadline(time.Now().Add(waitTimeout + 10*time.Second))
	for {
		data, err := b.reader.ReadBytes(0)
		if err != nil {
			return err
		}
		var m struct {
			ID                    int
			Method                string
			Params, Result, Error json.RawMessage
		}
		if err := json.Unmarshal(data[:len(data)-1], &m); err != nil {
			return err
		}
		switch {
		case m.ID != b.lastID:
			b.event(m.Method, m.Params)
		case m.Error != nil:
			return fmt.Errorf("%s", m.Error)
		case result == nil:
			return nil
		default:
			return json.Unmarshal(m.Result, result)
		}
	}
}

func (b *browser) event(method string, params json.RawMessage) {
	var p struct {
		Entry   struct{ Source, Level string }
		Request struct{ URL string }
	}
	json.Unmarshal(params, &p)
	switch {
	case method == "Network.requestWillBeSent":
		b.requests = append(b.requests, p.Request.URL)
	case method == "Runtime.exceptionThrown", method == "Page.javascriptDialogOpening",
		method == "Log.entryAdded" && p.Entry.Level == "error" && p.Entry.Source != "network":
		b.problems = append(b.problems, string(params))
	}
}

// open loads an address, and returns when the new document exists.
func (b *browser) open(address string) {
	b.t.Helper()
	b.call("Page.navigate", object{"url": "about:blank"}, nil)
	b.call("Page.navigate", object{"url": address}, nil)
	// A script fails if it runs while the old document is replaced.
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		var reply evaluation
		err := b.try("Runtime.evaluate", object{"expression": "location.protocol"}, &reply)
		if err == nil && reply.Result.Value != nil && strings.HasPrefix(address, strings.Trim(string(reply.Result.Value), `"`)) {
			return
		}
	}
	b.t.Fatalf("%s did not load", address)
}

type evaluation struct {
	Result           struct{ Value json.RawMessage }
	ExceptionDetails json.RawMessage
}

// prelude defines the functions that the test's scripts can use.
const prelude = `
	const $ = (selector) => document.querySelector(selector);
	const $$ = (selector) => [...document.querySelectorAll(selector)];
	const text = (selector) => $$(selector).map((element) => element.textContent).join("\n");
`

// eval returns the value of a JavaScript expression as JSON.
func (b *browser) eval(expression string) string {
	b.t.Helper()
	var reply evaluation
	script := "(async () => {" + prelude + "return " + expression + "})()"
	b.call("Runtime.evaluate", object{"expression": script, "awaitPromise": true, "returnByValue": true}, &reply)
	if reply.ExceptionDetails != nil {
		b.t.Fatalf("%s: %s", expression, reply.ExceptionDetails)
	}
	return string(reply.Result.Value)
}

// await waits until a JavaScript expression is true.
func (b *browser) await(format string, args ...any) {
	b.t.Helper()
	condition := fmt.Sprintf(format, args...)
	const wait = `new Promise((resolve) => {
		const observer = new MutationObserver(() => check());
		const finish = (result) => { observer.disconnect(); clearInterval(interval); resolve(result); };
		const check = () => { if (%s) finish(true); };
		const interval = setInterval(check, 200);
		observer.observe(document, { subtree: true, childList: true, characterData: true, attributes: true });
		setTimeout(() => finish(false), %d);
		check();
	})`
	if b.eval(fmt.Sprintf(wait, condition, waitTimeout.Milliseconds())) != "true" {
		var content string
		json.Unmarshal([]byte(b.eval(`location.hash + " " + document.body.innerText.replace(/\s+/g, " ").slice(0, 3000)`)), &content)
		b.t.Fatalf("timed out waiting for %s\n%s", condition, content)
	}
}

// visit changes the part of the address after "#/", and waits until an element exists.
func (b *browser) visit(route, selector string) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`new Promise((resolve) => {
		if (location.hash === %q) resolve();
		addEventListener("hashchange", resolve, { once: true });
		location.hash = %[1]q;
	})`, "#/"+route))
	b.await("$(%q)", selector)
}

// point returns the position at a share of an element's width, in the middle of its height.
func (b *browser) point(selector string, share float64) (x, y float64) {
	b.t.Helper()
	b.await("$(%q)", selector)
	var box struct{ X, Y, Width, Height float64 }
	json.Unmarshal([]byte(b.eval(fmt.Sprintf("($(%q).scrollIntoView({ block: 'center' }), $(%[1]q).getBoundingClientRect().toJSON())", selector))), &box)
	return box.X + share*box.Width, box.Y + box.Height/2
}

func (b *browser) mouse(kind string, x, y float64) {
	b.t.Helper()
	b.call("Input.dispatchMouseEvent", object{"type": kind, "x": x, "y": y, "button": "left", "buttons": 1, "clickCount": 1}, nil)
}

func (b *browser) click(selector string) {
	b.t.Helper()
	x, y := b.point(selector, 0.5)
	b.mouse("mousePressed", x, y)
	b.mouse("mouseReleased", x, y)
}

// drag drags the mouse across an element, between two shares of its width.
func (b *browser) drag(selector string, from, to float64) {
	b.t.Helper()
	x, y := b.point(selector, from)
	b.mouse("mousePressed", x, y)
	x, y = b.point(selector, to)
	b.mouse("mouseMoved", x, y)
	b.mouse("mouseReleased", x, y)
}

// press types keys, each of which is a character, "Enter" or "Escape".
func (b *browser) press(keys ...string) {
	b.t.Helper()
	for _, key := range keys {
		event := object{"type": "keyDown", "key": key, "text": key}
		switch key {
		case "Enter":
			event["text"] = "\r"
			event["windowsVirtualKeyCode"] = 13
		case "Escape":
			event["text"] = ""
			event["windowsVirtualKeyCode"] = 27
		}
		b.call("Input.dispatchKeyEvent", event, nil)
		event["type"] = "keyUp"
		b.call("Input.dispatchKeyEvent", event, nil)
	}
}

func (b *browser) resize(width, height int) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// preferTheme sets the system's colour scheme to "light" or "dark".
func (b *browser) preferTheme(theme string) {
	b.t.Helper()
	b.call("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": theme}}}, nil)
}

// screenshot saves the top of the page as a PNG file, with scale pixels for each pixel of the window.
func (b *browser) screenshot(path string, width, height int, scale float64) {
	b.t.Helper()
	var image struct{ Data []byte }
	clip := object{"x": 0, "y": 0, "width": width, "height": height, "scale": scale}
	b.call("Page.captureScreenshot", object{"clip": clip, "captureBeyondViewport": true}, &image)
	if err := os.WriteFile(path, image.Data, 0o644); err != nil {
		b.t.Fatal(err)
	}
}
