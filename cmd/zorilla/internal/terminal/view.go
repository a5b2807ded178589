package terminal

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// view renders the status of a run in at most height lines of at most width columns. The first line is
// about the workers or tasks, and one line for each site follows. Sites that do not fit are summarised as
// a count. A sweep's oldest running tasks get the lines that remain in the first half of the height, so that earlier
// messages stay visible.
func view(st record.Status, now time.Time, width, height int, colour bool) []string {
	width = max(width, 1)
	first := workersLine(st, now)
	if st.Sweep != nil {
		first = tasksLine(st, now, width)
	}
	lines := []string{CutTo(first, width-1)}

	room := max(height-2, 1) // lines for sites: all but the first line and one spare line
	name := 4
	st.Sites = slices.Clone(st.Sites)
	slices.SortStableFunc(st.Sites, func(a, b record.SiteStatus) int { return cmp.Compare(siteRank(a), siteRank(b)) })
	for _, s := range st.Sites {
		name = max(name, min(len(s.Site), 16))
	}

	for i, s := range st.Sites {
		if i >= room-1 && len(st.Sites) > room {
			lines = append(lines, CutTo(fmt.Sprintf("  and %d more sites", len(st.Sites)-i), width-1))
			break
		}
		l := CutTo(siteLine(s, name, st.Sweep != nil), width-1)
		if code := stateColour(s.State); colour && code != "" {
			l = "\x1b[" + code + "m" + l + "\x1b[0m"
		}
		lines = append(lines, l)
	}

	if st.Sweep != nil {
		spare := max(0, height/2-len(lines))
		for _, l := range runningLines(st, now, spare) {
			lines = append(lines, CutTo(l, width-1))
		}
	}
	return lines
}

// runningLines returns at most room lines about the running tasks of a sweep. The last one counts those that do not fit.
func runningLines(st record.Status, now time.Time, room int) []string {
	oldest := st.Sweep.Oldest
	switch {
	case len(oldest) == st.Running && len(oldest) <= room:
		return oldestLines(oldest, now)
	case len(oldest) == 0 || room < 2:
		return nil
	}
	oldest = oldest[:min(len(oldest), room-1)]
	return append(oldestLines(oldest, now), fmt.Sprintf("  and %d more running", st.Running-len(oldest)))
}

// siteRank orders the lines of sites: the user's own, then the guests that are up, then the other guests.
func siteRank(s record.SiteStatus) int {
	switch {
	case s.Guest == "":
		return 0
	case s.State == record.SiteUp:
		return 1
	}
	return 2
}

// GuestLine describes a guest that is up.
func GuestLine(s record.SiteChanged) string {
	return fmt.Sprintf("site %s: %s lends %d %s", s.Site, s.Guest, s.Slots, format.Plural(s.Slots, "slot"))
}

func workersLine(st record.Status, now time.Time) string {
	var b strings.Builder
	if !st.Started.IsZero() {
		fmt.Fprintf(&b, "%s  ", clock(now.Sub(st.Started)))
	}
	fmt.Fprintf(&b, "%d of %d %s done, %d running", st.Done, st.Workers, format.Plural(st.Workers, "worker"), st.Running)
	for _, n := range []struct {
		n    int
		what string
	}{{st.Failed, "failed"}, {st.Lost, "lost"}, {st.Starting, "starting"}} {
		if n.n > 0 {
			fmt.Fprintf(&b, ", %d %s", n.n, n.what)
		}
	}
	return b.String()
}

func siteLine(s record.SiteStatus, name int, isSweep bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "  %-*s ", name, s.Site)
	state := cmp.Or(string(s.State), "waiting")

	switch {
	case s.Guest != "":
		b.WriteString(s.Guest + ", " + state)
	case s.Wanted == 0:
		b.WriteString(state)
	case s.State != record.SiteUp: // the number of pilots already shows that a site is up
		b.WriteString(state + ", ")
	}

	switch {
	case s.Wanted == 0, s.Guest != "": // the state is the whole description
	case s.Up == s.Wanted:
		fmt.Fprintf(&b, "%d %s up", s.Up, format.Plural(s.Up, "pilot"))
	case s.Queued > 0:
		fmt.Fprintf(&b, "%d of %d %s up, %s", s.Up, s.Wanted, format.Plural(s.Wanted, "pilot"), queued(s.SiteChanged))
	default:
		fmt.Fprintf(&b, "%d of %d %s up (%d submitted)", s.Up, s.Wanted, format.Plural(s.Wanted, "pilot"), s.Submitted)
	}

	switch {
	case isSweep && s.Running+s.Tasks > 0: // the tasks that have ended include the failed ones
		fmt.Fprintf(&b, ", %d running, %d %s ended", s.Running, s.Tasks, format.Plural(s.Tasks, "task"))
	case !isSweep && s.Running+s.Done > 0:
		fmt.Fprintf(&b, ", %d running, %d done", s.Running, s.Done)
	}

	switch {
	case s.Error != "":
		b.WriteString(": " + FirstLine(s.Error))
	case s.Up < s.Wanted && s.Reason != "":
		b.WriteString(": " + FirstLine(s.Reason))
	}
	return b.String()
}

// queued describes the pilots that wait in a site's queue.
func queued(s record.SiteChanged) string {
	text := fmt.Sprintf("%d queued", s.Queued)
	if s.Held > 0 {
		text += fmt.Sprintf(", %d of them held", s.Held)
	}
	if !s.Since.IsZero() {
		text += " since " + hour(s.Since)
	}
	if !s.Start.IsZero() {
		text += ", expected to start at " + hour(s.Start)
	}
	return text
}

// hour formats t as a local time of day. It includes the date unless t is today.
func hour(t time.Time) string {
	t = t.Local()
	if now := time.Now(); t.YearDay() == now.YearDay() && t.Year() == now.Year() {
		return t.Format("15:04")
	}
	return t.Format("Mon 2 Jan 15:04")
}

// Waiting describes the pilots that a site is waiting for, with the scheduler's reason. It returns "" if
// no pilot is queued and there is no reason.
func Waiting(s record.SiteChanged) string {
	text := fmt.Sprintf("site %s: %d of %d %s up", s.Site, s.Up, s.Wanted, format.Plural(s.Wanted, "pilot"))
	if s.Queued > 0 {
		text += ", " + queued(s)
	} else if s.Reason == "" {
		return ""
	}
	return text + format.Because(FirstLine(s.Reason))
}

// stateColour returns the ANSI colour code for a site's state, or "" for no colour.
func stateColour(state record.SiteState) string {
	switch state {
	case record.SiteUp, record.SiteClean:
		return "32"
	case record.SiteFailed, record.SiteUnclean:
		return "31"
	case record.SiteDetached, record.SiteQueued:
		return "33"
	}
	return ""
}

// FirstLine returns s up to its first newline.
func FirstLine(s string) string {
	s, _, _ = strings.Cut(s, "\n")
	return s
}

// clock formats d as minutes and seconds, or as hours and minutes.
func clock(d time.Duration) string {
	s := int(max(0, d).Seconds())
	if s >= 3600 {
		return fmt.Sprintf("%dh%02dm", s/3600, s/60%60)
	}
	return fmt.Sprintf("%d:%02d", s/60, s%60)
}

// CutTo truncates s to width characters and replaces its control characters.
func CutTo(s string, width int) string {
	s = strings.Map(printable, s)
	if utf8.RuneCountInString(s) <= width {
		return s
	}
	r := []rune(s)
	if width <= 3 {
		return string(r[:max(0, width)])
	}
	return string(r[:width-3]) + "..."
}
