package page_test

import (
	"bytes"
	"image"
	"image/png"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// browserCall is like call, for a method of the browser rather than of its tab.
func (b *browser) browserCall(method string, params object, result any) {
	b.t.Helper()
	session := b.session
	b.session = ""
	b.call(method, params, result)
	b.session = session
}

// hasTab reports whether the address of some tab contains text.
func (b *browser) hasTab(text string) bool {
	b.t.Helper()
	type target struct{ URL string }
	var reply struct{ TargetInfos []target }
	b.browserCall("Target.getTargets", nil, &reply)
	return slices.ContainsFunc(reply.TargetInfos, func(t target) bool { return strings.Contains(t.URL, text) })
}

// Each link in a task's panel does its work when the mouse clicks it, and only a click beside the panel closes it.
func TestLinksInTaskPanel(t *testing.T) {
	u := newLocalUser(t)
	var picture bytes.Buffer
	err := png.Encode(&picture, image.NewGray(image.Rect(0, 0, 40, 40)))
	if err == nil {
		err = os.WriteFile(filepath.Join(u.Dir, "picture"), picture.Bytes(), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	r := u.start("--array", "7", "sh", "-c", "echo printed {}; echo warned {} >&2; echo saved {} >result.txt; cp picture plot.png")
	u.wait(r, 0)
	downloads := t.TempDir()
	u.browserCall("Browser.setDownloadBehavior", object{"behavior": "allow", "downloadPath": downloads}, nil)
	u.visit(r.name+"/tasks", "tr.link .badge.good")
	u.click("tr.link .badge.good")
	u.await("$('dialog img')?.naturalWidth === 40")

	for _, file := range []struct{ name, content string }{
		{"result.txt", "saved 7\n"},
		{"stdout", "printed 7\n"},
		{"stderr", "warned 7\n"},
	} {
		u.click("dialog a[href$='/" + file.name + "']")
		e2e.Eventually(t, file.name+" is downloaded", waitTimeout, func() bool {
			content, _ := os.ReadFile(filepath.Join(downloads, file.name))
			return string(content) == file.content
		})
	}

	u.click("dialog img")
	e2e.Eventually(t, "the picture opens in a tab", waitTimeout, func() bool { return u.hasTab("/plot.png") })
	u.call("Page.bringToFront", nil, nil)

	checkClosing := func() {
		t.Helper()
		u.visit(r.name+"/tasks?task=7", "dialog[open] pre")
		u.eval(`addEventListener("click", (event) => (window.cancelled = event.defaultPrevented))`)
		u.click("dialog pre")
		u.want("[window.cancelled, $('dialog.panel').open]", "[false,true]")
		u.mouse("mousePressed", 5, 300)
		u.mouse("mouseReleased", 5, 300)
		u.await("!$('dialog[open]')")
	}
	checkClosing()
	u.open("file://" + filepath.Join(u.Dir, u.zorilla(0, "report")))
	checkClosing()
}
