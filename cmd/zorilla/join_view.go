package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/guest"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// countInterval is the shortest time between two lines that count a guest's tasks.
const countInterval = 30 * time.Second

// A guestView shows the owner of a guest what the machine does.
type guestView struct {
	out    io.Writer
	limits guest.Limits
	hubs   []string // the addresses in the token

	joined         bool
	workers, tasks int
	counted        time.Time // when the tasks were last counted in a line, or when the guest joined
}

// printf prints one line. The launcher chooses parts of it, and must not be able to forge another line.
func (v *guestView) printf(text string, args ...any) {
	printLine(v.out, "%s", singleLine(fmt.Sprintf(text, args...)))
}

func singleLine(s string) string { return strings.Join(strings.Fields(s), " ") }

func (v *guestView) show(now time.Time, e guest.Event) {
	switch {
	case e.Joined != nil && v.joined:
		v.printf("joined the session again, as %s", e.Joined.Site)
	case e.Joined != nil:
		v.joined = true
		v.counted = now
		v.showJoined(e.Joined)
	case e.Activity != nil:
		v.showActivity(now, e.Activity)
	case e.Paused != nil && *e.Paused:
		v.printf("your programs need the processor; no jobs run until this machine is idle again")
	case e.Paused != nil:
		v.printf("this machine is idle again, and takes jobs")
	case e.Rejoining:
		v.printf("lost the session; trying to join again for %s", format.FormatDuration(guest.GiveUpAfter))
	}
}

func (v *guestView) showJoined(j *guest.Joined) {
	protection := "jobs run in a sandbox"
	if j.Sandbox.Level == "" {
		protection = "jobs run WITHOUT a sandbox"
	}
	v.printf("joined the session of %s; %s; Ctrl-C leaves", format.Shown(format.Shortened(j.Inviter, 80)), protection)
	if j.Sandbox.Level != "" && j.Sandbox != (wire.Sandbox{Level: wire.SandboxFull}) {
		v.printf("warning: the sandbox is only %s", format.Sandbox(j.Sandbox))
	}

	lent := []string{
		countOf(int(j.Offer.Cores), "core"),
		countOf(int(j.Offer.GPUs), "GPU"),
		bytesize.Format(j.Offer.Memory) + " of memory",
		bytesize.Format(j.Offer.Disk) + " in " + terminal.ShortPath(v.limits.Scratch),
	}
	if v.limits.Bandwidth > 0 {
		lent = append(lent, policy.FormatRate(v.limits.Bandwidth))
	}
	if v.limits.WhenIdle {
		lent = append(lent, "only when idle")
	}
	v.printf("this machine is %s, and lends %s", j.Site, strings.Join(lent, ", "))

	if int(j.Offer.GPUs) < v.limits.GPUs {
		v.printf("warning: --gpus is %d, but this machine has %d", v.limits.GPUs, j.Offer.GPUs)
	}
}

func (v *guestView) showActivity(now time.Time, a *guest.Activity) {
	v.workers += a.Workers
	v.tasks += a.Tasks

	for _, n := range a.Notes {
		if n.Refused {
			v.printf("job %s cannot run here: %s", n.Job, n.Text)
		} else {
			v.printf("job %s runs: %s", n.Job, n.Text)
		}
	}
	if a.Omitted > 0 {
		v.printf("%d more starts or refusals are not shown", a.Omitted)
	}

	if a.Tasks > 0 && now.Sub(v.counted) >= countInterval {
		v.counted = now
		v.printf("%s so far; the latest: %s", countOf(v.tasks, "task"), a.LastTask)
	}
}

func countOf(n int, word string) string { return fmt.Sprintf("%d %s", n, format.Plural(n, word)) }

// end prints the summary, and returns the command's error for the results of [guest.Run].
func (v *guestView) end(reason wire.Reason, err error) error {
	if v.joined {
		v.printf("this machine has started %s and %s", countOf(v.tasks, "task"), countOf(v.workers, "other program"))
	}

	if f, ok := errors.AsType[*guest.Failure](err); ok {
		return v.explain(f)
	}
	switch {
	case err != nil:
		return err
	case reason.Code == wire.ReasonSignal:
		v.printf("left the session")
	case reason.Code == wire.ReasonRunOver:
		v.printf("the session has ended")
	default:
		return fmt.Errorf("left the session: %s", singleLine(format.Reason(reason)))
	}
	return nil
}

const askForToken = "ask the inviter for a new token, from zorilla invite"

// explain returns the command's error for a guest that could not join.
func (v *guestView) explain(f *guest.Failure) error {
	detail := singleLine(f.Detail)
	switch {
	case f.Kind == guest.WeakSandbox && f.Sandbox.Level == "":
		return hint.Errorf(usage("", "this machine cannot run a sandbox: %s", detail),
			"with --trust, jobs run without one: the inviter can then read and change all your files, and use your network; the token has not been used")
	case f.Kind == guest.WeakSandbox:
		return hint.Errorf(usage("", "a guest needs the strongest sandbox, but this machine has only: %s", format.Sandbox(f.Sandbox)),
			"add --trust to let the inviter's jobs run in this weaker sandbox; the token has not been used")
	case f.Kind == guest.Refused && f.Refusal.Refusal == wire.RefusedProtocol:
		return hint.Errorf(errors.New(detail), "install the inviter's version of Zorilla; the token has not been used")
	case f.Kind == guest.Refused:
		return hint.Errorf(errors.New(detail), askForToken)
	case f.Kind == guest.Closed && v.joined:
		v.printf("the session has ended")
		return nil
	case f.Kind == guest.Closed:
		return hint.Errorf(fmt.Errorf("the session of this token has ended or was interrupted: it does not listen at %s", strings.Join(v.hubs, " or ")), askForToken)
	case f.Kind == guest.Unreachable:
		return hint.Errorf(fmt.Errorf("cannot reach the session: %s", detail), "check your network, and ask the inviter whether the session is still up")
	}
	return f
}
