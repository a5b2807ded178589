package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// surroundings records the host's memory, clock offset and network properties.
func (c *SiteCheck) surroundings(s surroundings) {
	c.Memory, c.Outbound = s.memory, s.outbound
	c.ClockOffset = s.offset.Round(100 * time.Millisecond).Seconds()
	if off := s.offset.Round(time.Second); off.Abs() > clockSlack {
		c.note("its clock is %v off; runs do not mind", off)
	}
	way, why, _ := strings.Cut(s.network, " ")
	c.Network = way
	if why != "" {
		c.note("a job cannot have a network of its own there: %s; with several sites, -n needs --network host", why)
	}
	if s.outbound == "none" {
		c.note("it has no route to everywhere: programs there reach other sites through zorilla only")
	}
}

// inUse records the cores and GPUs that are already in use. By default, runs do not use them.
func (c *SiteCheck) inUse(site *sites.Site, s surroundings) {
	c.Busy = float64(s.busy) / 1000
	traits := provision.TraitsOf(site)
	if !traits.Remote || !traits.LoginRunsPilots {
		return
	}
	left := hint.Add(", and runs leave them to other users", "to use them, add --set "+site.Name+".use=all")
	report := c.warn
	if site.UseAll {
		report = c.note
		left = `, but runs use them too because use is "all"`
	}
	if cores := min((s.busy+500)/1000, c.Cores); cores > 0 {
		report("%d of %d cores are in use%s", cores, c.Cores, left)
	}
	for _, number := range slices.Sorted(maps.Keys(s.gpus)) {
		if s.gpus[number] {
			c.BusyGPUs = append(c.BusyGPUs, number)
		}
	}
	if n := len(c.BusyGPUs); n > 0 {
		report("%d of %d GPUs are in use: %s%s", n, len(s.gpus), strings.Join(c.BusyGPUs, ", "), left)
	}
}

// surroundings holds the properties of a host other than its scratch space.
type surroundings struct {
	memory   int64
	home     string
	homeFS   string          // file system type of the home directory
	missing  bool            // the configured shared directory does not exist
	locked   bool            // the configured shared directory is not writable
	offset   time.Duration   // how far the host's clock is ahead of the local one
	outbound string          // see [SiteCheck]
	network  string          // the private network method, or "none" and a reason
	busy     int             // thousandths of a core that are in use
	gpus     map[string]bool // whether each GPU is in use, by index
}

// parseSurroundings parses the output of check.sh. The argument asked is the local time at which the
// script was started.
func parseSurroundings(out []byte, asked time.Time) (s surroundings) {
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimRight(line, "\n"), " ")
		switch key {
		case "network":
			s.network = value
		case "clock":
			if at, ok := parseClock(value); ok {
				s.offset = at.Sub(asked)
			}
		case "memory":
			kib, _ := strconv.ParseInt(value, 10, 64)
			s.memory = kib << 10
		case "home":
			s.homeFS, s.home, _ = strings.Cut(value, " ")
		case "outbound":
			s.outbound = value
		case "busy":
			s.busy, _ = strconv.Atoi(value)
		case "gpu":
			if number, state, ok := strings.Cut(value, " "); ok && len(s.gpus) < 64 {
				if s.gpus == nil {
					s.gpus = make(map[string]bool)
				}
				s.gpus[number] = state == "used"
			}
		case "missing":
			s.missing = true
		case "readonly":
			s.locked = true
		}
	}
	return s
}

// parseClock parses seconds since 1970. The fraction is optional, because not every date command prints
// one.
func parseClock(text string) (time.Time, bool) {
	whole, fraction, _ := strings.Cut(text, ".")
	sec, err := strconv.ParseInt(whole, 10, 64)
	if err != nil {
		return time.Time{}, false
	}
	ns, err := strconv.ParseInt(fraction, 10, 64)
	if err != nil || len(fraction) != 9 || ns < 0 {
		ns = int64(time.Second / 2)
	}
	return time.Unix(sec, ns), true
}

// glance is the parsed output of glanceScript.
type glance struct {
	facts    host.Facts
	factsErr error // why no pilot can run on the host
	around   surroundings
	python   string
	javas    []JavaCheck
	modules  []string
	javaErr  error
}

// look inspects a host with a single command. Results that arrived before an error remain valid.
func look(ctx context.Context, h *host.Host, site *sites.Site) (g glance, err error) {
	shared := ""
	if site.Shared != "none" {
		shared = site.Shared
	}
	began := time.Now()
	out, err := h.Script(ctx, glanceScript(), nil, site.Scratch, shared, strings.Join(site.Setup, "\n"))
	_, rest, _ := strings.Cut("\n"+string(out), "\n== around\n")
	around, rest, _ := strings.Cut(rest, "\n== host\n")
	about, java, asked := strings.Cut(rest, "\n== java\n")
	// The script reads the clock first, so the offset is accurate to one round trip.
	g.around = parseSurroundings([]byte(around+"\n"), began)
	if about == "" && err != nil {
		return g, fmt.Errorf("look at the host: %w", err)
	}
	if g.facts, g.factsErr = host.ParseFacts([]byte(about + "\n")); g.factsErr == nil {
		g.factsErr = g.facts.ScratchError(h.Name)
	}
	if g.factsErr != nil {
		g.factsErr = fmt.Errorf("look at the host: %w", g.factsErr)
	}
	g.python = parsePython(java)
	g.javas, g.modules, g.javaErr = parseJava(java, asked, err)
	return g, nil
}

// parsePython returns the version of Python in the output of check_runtimes.sh, or "".
func parsePython(out string) string {
	for line := range strings.Lines(out) {
		if version, ok := strings.CutPrefix(line, "python "); ok {
			return strings.TrimSpace(version)
		}
	}
	return ""
}

// parseJava parses the output of check_runtimes.sh. The argument asked reports whether that script was
// reached, and err is the error of the whole command. The returned error is the reason why the search for
// Java failed.
func parseJava(out string, asked bool, err error) (found []JavaCheck, modules []string, _ error) {
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimRight(line, "\n"), " ")
		switch key {
		case "java":
			version, path, _ := strings.Cut(value, " ")
			found = append(found, JavaCheck{version, path})
		case "module":
			modules = append(modules, value)
		case "setup":
			return found, modules, &setupError{cmp.Or(err, errors.New("the shell ended"))}
		}
	}
	if !asked && err == nil {
		err = errors.New("the answer is cut off")
	}
	return found, modules, err
}

// A setupError reports that one of the site's setup lines failed.
type setupError struct{ err error }

func (e *setupError) Error() string {
	return "a line of setup failed: " + e.err.Error() + " (try the lines there by hand, and mend setup in the sites file)"
}
func (e *setupError) Unwrap() error { return e.err }

// java adds notes about a failed or empty search for Java. A failed setup line makes the site unusable if
// pilots run on the login host.
func (c *SiteCheck) java(site *sites.Site, err error) {
	_, failed := errors.AsType[*setupError](err)
	switch {
	case failed && provision.TraitsOf(site).LoginRunsPilots:
		c.wrong("%v", err)
	case failed:
		c.warn("%v; where the pilots run it may work", err)
	case err != nil:
		c.warn("look for java: %v", err)
	case len(c.Java) > 0:
	default:
		text := "java: none in JAVA_HOME, PATH and /usr/lib/jvm, and no module that brings it"
		if len(c.JavaModules) > 0 {
			text = fmt.Sprintf(`java: none in JAVA_HOME, PATH and /usr/lib/jvm; setup = ["module load %s"] brings it`, c.JavaModules[0])
		}
		// The check does not run shell startup files, because they may start an agent that only a pilot
		// would clean up.
		if provision.IsRemote(site) {
			text += "; workers also have what your start files there (~/.bashrc) add, which sites check --deep sees"
		}
		c.note("%s", text)
	}
}
