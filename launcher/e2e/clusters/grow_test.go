//go:build unix

package clusters_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// TestHubReplacesPilotWithoutLauncher suspends the launcher, like a sleeping laptop. Meanwhile a pilot is lost, and the hub
// submits another one. The launcher adopts that pilot, although the hub is killed before it can report the
// submission.
func TestHubReplacesPilotWithoutLauncher(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	const gate = "/shared/gate"
	x := b.StartChild(e2e.Child{
		App:     b.Script("while [ ! -e " + gate + " ]; do echo here; sleep 0.2; done\n"),
		Workers: 3, // a hub replaces pilots only for a job that has too few workers
		Min:     2,
		Sites:   fmt.Sprintf("[site.tulip]\nurl = %q\npilots = 2\nslots = 1\nshared = \"/shared\"\n", e2e.QueueURL(c)),
		Poll:    time.Second,
	})
	t.Cleanup(func() { x.Cmd.Process.Signal(syscall.SIGCONT) })
	events := filepath.Join(b.Dir, "state", "runs", x.Session, "events.jsonl")
	hubLog := func(ctx context.Context) string {
		text, _ := c.Head.Exec(ctx, "sh", "-c", "cat /tmp/zorilla-*/s-"+x.Session+"/log-*")
		return string(text)
	}
	t.Cleanup(func() {
		if t.Failed() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			queue, err := c.Jobs(ctx)
			t.Logf("queue: %q, %v", queue, err)
			t.Logf("hub's log:\n%s", hubLog(ctx))
			text, _ := os.ReadFile(events)
			t.Logf("events:\n%s", text)
		}
	})
	hub := func(what string) bool { return strings.Contains(hubLog(t.Context()), what) }
	e2e.Eventually(t, "the hub has a grow order with both jobs", time.Minute, func() bool { return hub("workers=2 submits=true jobs=2") })
	if hub("jobs=0") {
		t.Error("the hub got a grow order without the jobs of a submission in progress")
	}
	jobs := func() (ids []string) {
		list, err := c.Jobs(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range list {
			ids = append(ids, strings.Fields(line)[0])
		}
		return ids
	}
	before := jobs()
	if len(before) != 2 {
		t.Fatalf("jobs %q in the queue, want two", before)
	}
	if err := x.Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	b.Exec(c.Head, "scancel", "--full", "--signal", "TERM", before[0])
	e2e.Eventually(t, "a new job is in the queue", 2*time.Minute, func() bool {
		now := jobs()
		return len(now) == 2 && now[0] != before[0] && now[1] != before[0]
	})
	e2e.Eventually(t, "the hub has logged the submission", time.Minute, func() bool { return hub("submit=1") })
	b.Exec(c.Head, "sh", "-c", "kill -9 $(pgrep -f '[a]gent "+x.Session+" -')")
	if err := x.Cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	e2e.Eventually(t, "the launcher has adopted the hub's job", 2*time.Minute, func() bool {
		return slices.ContainsFunc(e2e.ReadEvents(events), func(e record.Event) bool {
			w, _ := e.Data.(record.Warned)
			return w.Code == record.WarnHubSubmitted && slices.Contains(e2e.Numbers(format.WithHints(w.Text, w.Hints)), 1)
		})
	})
	b.Exec(c.Head, "touch", gate)
	if err := x.Wait(2 * time.Minute); err != nil {
		t.Errorf("the launcher ended with %v: %s", err, x.Stderr.String())
	}
	b.Exec(c.Head, "rm", gate)
	e2e.WantNoLocalLeftovers(t, x.Session)
	c.NoLeftovers(t)
}
