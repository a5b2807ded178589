package sim

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// parser reads the lines of a scenario.
type parser struct {
	file   string
	line   int
	tokens []string // remaining words of the current line
	s      *Scenario
	wans   []wan
}

type wan struct {
	line int
	a, b string
	rtt  time.Duration
}

const maxDuration = 24 * time.Hour

func (p *parser) statement(text string) error {
	var err error
	switch word := p.token(); word {
	case "site":
		err = p.site()
	case "pilots":
		err = p.pilots()
	case "grid":
		p.s.grid, err = p.number("nodes", minNodes, MaxNodes)
	case "wan":
		x := wan{line: p.line, a: p.token(), b: p.token()}
		x.rtt, err = p.time("round-trip time", time.Microsecond, time.Minute)
		p.wans = append(p.wans, x)
	case "seed":
		word := p.token()
		if p.s.world.Seed, err = strconv.ParseUint(word, 10, 64); err != nil {
			err = fmt.Errorf("seed %q is not a number", word)
		}
	case "clocks":
		p.s.world.Skew, err = p.choice("exact", "skewed")
	case "noise":
		p.s.world.Noise, err = p.percent()
		p.s.calm = p.s.calm && p.s.world.Noise == 0
	case "job":
		err = p.job()
	case "at":
		err = p.event()
	case "end":
		p.s.end, err = p.instant("end", time.Second)
	case "expect":
		err = p.expectation(text)
	default:
		return fmt.Errorf("unknown statement %q: want site, pilots, grid, wan, seed, clocks, noise, job, at, end or expect", word)
	}

	if err == nil && len(p.tokens) > 0 {
		err = fmt.Errorf("unexpected %q at the end of the line", p.tokens[0])
	}
	return err
}

// token consumes and returns the next word, or "" at the end of the line.
func (p *parser) token() string {
	if len(p.tokens) == 0 {
		return ""
	}
	w := p.tokens[0]
	p.tokens = p.tokens[1:]
	return w
}

func (p *parser) number(what string, lo, hi int) (int, error) {
	w := p.token()
	n, err := strconv.Atoi(w)
	if err != nil || n < lo || n > hi {
		return 0, fmt.Errorf("invalid value for %s: got %q, want %d to %d", what, w, lo, hi)
	}
	return n, nil
}

func (p *parser) time(what string, lo, hi time.Duration) (time.Duration, error) {
	w := p.token()
	d, err := time.ParseDuration(w)
	if err != nil || d < lo || d > hi {
		return 0, fmt.Errorf("invalid value for %s: got %q, want a duration from %v to %v", what, w, lo, hi)
	}
	return d, nil
}

func (p *parser) percent() (float64, error) {
	w := p.token()
	f, err := strconv.ParseFloat(strings.TrimSuffix(w, "%"), 64)
	inRange := f >= 0 && f <= 90
	if err != nil || !strings.HasSuffix(w, "%") || !inRange {
		return 0, fmt.Errorf("invalid percentage %q: want 0%% to 90%%", w)
	}
	return f / 100, nil
}

// choice consumes a word that must equal no or yes, and reports whether it equals yes.
func (p *parser) choice(no, yes string) (bool, error) {
	w := p.token()
	if w != no && w != yes {
		return false, fmt.Errorf("unexpected %q: want %s or %s", w, no, yes)
	}
	return w == yes, nil
}

func (p *parser) reach() (reach, error) {
	w := p.token()
	i := slices.Index(reachNames, w)
	if i < 0 {
		return 0, fmt.Errorf("unknown reach %q: want one of %s", w, strings.Join(reachNames, ", "))
	}
	return reach(i), nil
}

// options consumes the rest of the line as keywords with their arguments. It calls the function in take
// for each keyword. A keyword may appear only once.
func (p *parser) options(take map[string]func() error) error {
	var seen []string
	for len(p.tokens) > 0 {
		key := p.token()
		f := take[key]
		if f == nil || slices.Contains(seen, key) {
			return fmt.Errorf("unknown or repeated option %q", key)
		}
		seen = append(seen, key)
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

func (p *parser) siteNamed(name string) (int, error) {
	i := slices.IndexFunc(p.s.world.Layout.Sites, func(s site) bool { return s.Name == name })
	if i < 0 {
		return 0, fmt.Errorf("site %q is not defined above", name)
	}
	return i, nil
}

func (p *parser) site() error {
	l := &p.s.world.Layout
	s := site{Name: p.token(), Hubs: 1, Behind: -1, LAN: 200 * time.Microsecond}
	reserved := s.Name == "home" || s.Name == "launcher"
	if s.Name == "" || strings.ContainsAny(s.Name, ".,*") || reserved {
		return fmt.Errorf("invalid site name %q", s.Name)
	}
	if _, err := p.siteNamed(s.Name); err == nil {
		return fmt.Errorf("site %s is defined twice", s.Name)
	}

	launcherRTT := 20 * time.Millisecond
	err := p.options(map[string]func() error{
		"hubs":   func() (err error) { s.Hubs, err = p.number("hubs", 1, 8); return },
		"reach":  func() (err error) { s.Reach, err = p.reach(); return },
		"behind": func() (err error) { s.Behind, err = p.siteNamed(p.token()); return },
		"lan":    func() (err error) { s.LAN, err = p.time("lan", time.Microsecond, time.Second); return },
		"home":   func() (err error) { launcherRTT, err = p.time("home", time.Microsecond, time.Minute); return },
	})
	l.Sites = append(l.Sites, s)
	l.LauncherRTT = append(l.LauncherRTT, launcherRTT)
	return err
}

func (p *parser) pilots() error {
	at, err := p.siteNamed(p.token())
	if err != nil {
		return err
	}
	g := group{}
	if g.Count, err = p.number("pilots", 1, MaxNodes); err != nil {
		return err
	}
	slots := 1
	err = p.options(map[string]func() error{
		"slots": func() (err error) { slots, err = p.number("slots", 1, wire.MaxSlots); return },
		"reach": func() (err error) { g.Reach, err = p.reach(); return },
	})
	g.Offer = offer(uint32(slots))
	s := &p.s.world.Layout.Sites[at]
	s.Groups = append(s.Groups, g)
	return err
}

func (p *parser) job() error {
	j := plannedJob{name: p.token(), line: p.line, runs: 30 * time.Second, at: 10 * time.Second}
	if j.name == "" || p.s.job(j.name) >= 0 {
		return fmt.Errorf("job name %q is empty or already in use", j.name)
	}
	j.spec = job.Spec{Want: 1, Lease: 30 * time.Second, GangWait: time.Minute,
		Program: wire.Program{Argv: []string{"app"}, Root: wire.Digest{1, byte(len(p.s.jobs))}}}

	err := p.options(map[string]func() error{
		"workers":    func() (err error) { j.spec.Want, err = p.number("workers", 1, wire.MaxRanks); return },
		"min":        func() (err error) { j.spec.Min, err = p.number("min", 1, wire.MaxRanks); return },
		"runs":       func() (err error) { j.runs, err = p.time("runs", time.Millisecond, maxDuration); return },
		"at":         func() (err error) { j.at, err = p.time("at", 0, maxDuration); return },
		"lease":      func() (err error) { j.spec.Lease, err = p.time("lease", time.Second, maxDuration); return },
		"gang-wait":  func() (err error) { j.spec.GangWait, err = p.time("gang-wait", 0, maxDuration); return },
		"retries":    func() (err error) { j.spec.Retries, err = p.number("retries", 0, job.MaxRetries); return },
		"on-failure": func() (err error) { j.spec.OnFailure, err = job.ParseFailurePolicy(p.token()); return },
		"bare":       func() error { j.spec.Program.Root = wire.Digest{}; return nil },
	})

	if err == nil && j.spec.Min > j.spec.Want {
		err = fmt.Errorf("min %d exceeds workers %d", j.spec.Min, j.spec.Want)
	}
	p.s.jobs = append(p.s.jobs, j)
	return err
}

func (p *parser) event() error {
	e := plannedEvent{line: p.line}
	var err error
	if e.at, err = p.instant("at", 0); err != nil {
		return err
	}

	e.what = p.token()
	if e.what != "noise" {
		e.place = p.token()
		if e.place == "" {
			return fmt.Errorf("event %q needs a target", e.what)
		}
	}
	p.s.calm = p.s.calm && e.what == "cancel"

	last := func() error {
		if w := p.token(); w != "for" {
			return fmt.Errorf(`unexpected %q: want "for" and a duration`, w)
		}
		e.duration, err = p.time("time", time.Millisecond, maxDuration)
		return err
	}

	switch e.what {
	case "kill":
		e.machine = len(p.tokens) > 0
		if e.machine && p.tokens[0] != "machine" {
			err = fmt.Errorf(`unexpected %q: want "machine" or the end of the line`, p.tokens[0])
		}
		p.token()
	case "boot", "break": // these events have no further words
	case "cancel":
		if p.s.job(e.place) < 0 {
			err = fmt.Errorf("job %q is not defined above", e.place)
		}
	case "cut", "apart", "slow":
		err = last()
	case "starve":
		if e.most, err = p.time("pause", time.Millisecond, time.Minute); err == nil {
			err = last()
		}
	case "noise":
		e.noise, err = p.percent()
	default:
		err = fmt.Errorf("unknown event %q: want kill, boot, cut, apart, slow, starve, break, noise or cancel", e.what)
	}

	p.s.events = append(p.s.events, e)
	return err
}

func (p *parser) expectation(text string) error {
	e := expectation{line: p.line, text: text, what: p.token()}
	var err error

	within := func(must bool) error {
		if len(p.tokens) == 0 && !must {
			return nil
		}
		if w := p.token(); w != "within" {
			return fmt.Errorf(`unexpected %q: want "within" and a duration`, w)
		}
		e.within, err = p.time("time", time.Millisecond, maxDuration)
		return err
	}

	switch e.what {
	case "job", "lost":
		e.job = p.token()
		if p.s.job(e.job) < 0 {
			return fmt.Errorf("job %q is not defined above", e.job)
		}
		if e.what == "lost" {
			e.count, err = p.number("attempts", 0, wire.MaxRanks)
			break
		}
		e.word = p.token()
		if !slices.Contains([]string{"ok", "app", "sites", "limit", "interrupted", "orphaned"}, e.word) {
			return fmt.Errorf("unknown outcome %q: want ok, app, sites, limit, interrupted or orphaned", e.word)
		}
		err = within(false)
	case "seen", "replaced":
		err = within(true)
	case "deaths":
		e.count, err = p.number("deaths", 0, MaxNodes)
	default:
		err = fmt.Errorf("unknown expectation %q: want job, lost, seen, replaced or deaths", e.what)
	}

	p.s.expect = append(p.s.expect, e)
	return err
}

// finish completes the scenario and runs the checks that need the whole file.
func (p *parser) finish() error {
	s := p.s
	l := &p.s.world.Layout
	s.world.Calm = s.calm
	if s.end == 0 {
		return errors.New(`the scenario has no "end" line`)
	}

	if s.grid != 0 {
		if len(l.Sites) > 0 || len(p.wans) > 0 {
			return errors.New(`"grid" cannot be combined with "site" or "wan"`)
		}
		*l = gridLayout(newRand(1), s.grid, nil)
	}

	l.WAN = append([][]time.Duration(nil), l.WAN...)
	for len(l.WAN) < len(l.Sites) {
		l.WAN = append(l.WAN, make([]time.Duration, len(l.Sites)))
	}
	for _, x := range p.wans {
		a, err := p.siteNamed(x.a)
		b, err2 := p.siteNamed(x.b)
		if err = errors.Join(err, err2); err != nil || a == b {
			return fmt.Errorf("line %d: wan needs two different sites that are defined, but got %q and %q", x.line, x.a, x.b)
		}
		l.WAN[a][b] = x.rtt
		l.WAN[b][a] = x.rtt
	}

	if err := l.validate(); err != nil {
		return err
	}

	w := newWorld(s.world) // only used to resolve place names
	for _, e := range s.events {
		if err := w.checkPlaces(e); err != nil {
			return fmt.Errorf("line %d: %w", e.line, err)
		}
		if e.at > s.end {
			return fmt.Errorf("line %d: the event at %v is after the end of the scenario", e.line, e.at)
		}
	}
	return nil
}

// instant is like time for a value that counts from the start of the scenario.
func (p *parser) instant(what string, earliest time.Duration) (mono.Instant, error) {
	d, err := p.time(what, earliest, maxDuration)
	return mono.At(d), err
}
