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

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// recordProperties records the host's memory, clock offset and network properties.
func (c *SiteCheck) recordProperties(s hostProperties) {
	c.Memory = s.memory
	c.Outbound = s.outbound
	c.ClockOffset = s.offset.Round(100 * time.Millisecond).Seconds()
	if off := s.offset.Round(time.Second); off.Abs() > maxClockOffset {
		c.note("the host's clock is off by %v, which does not affect runs", off)
	}
	method, why, _ := strings.Cut(s.network, " ")
	c.Network = method
	c.Sandbox = s.sandbox
	if why != "" {
		c.note("%s", hint.Add(fmt.Sprintf("jobs cannot have a private network on this host: %s", why),
			"add --network host to a run with -n that uses several sites"))
	}
	if s.outbound == "none" {
		c.note("the host has no default route, so its programs can reach other sites only through zorilla")
	}
}

// checkSandbox reports a host that cannot provide the sandbox that the site requires, and notes a weaker sandbox.
func (c *SiteCheck) checkSandbox(site *sites.Site) {
	switch {
	case c.Sandbox == "none" && site.Sandbox && provision.TraitsOf(site).LoginRunsPilots:
		c.fail("%s", hint.Add("the site requires a sandbox, but the host has neither user namespaces nor Landlock", "add "+sites.SetFlag(site.Name, "sandbox", "false")))
	case c.Sandbox == string(wire.SandboxLandlock) && site.Sandbox:
		c.warn("the host forbids user namespaces, so its sandbox has gaps; see zorilla help sandbox")
	}
}

// inUse records the cores and GPUs that are already in use. By default, runs do not use them.
func (c *SiteCheck) inUse(site *sites.Site, s hostProperties) {
	c.Busy = float64(s.busy) / 1000
	traits := provision.TraitsOf(site)
	if !traits.Remote || !traits.LoginRunsPilots {
		return
	}

	left := hint.Add(", and runs prefer the free ones", "to use all of them, add --set "+site.Name+".use=all to zorilla run")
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

// hostProperties holds the properties of a host other than its scratch space.
type hostProperties struct {
	memory   int64
	offset   time.Duration   // how far the host's clock is ahead of the local one
	outbound string          // "route" if the host has a default route, otherwise "none"
	network  string          // the private network method, or "none" and a reason
	sandbox  string          // the level of sandbox, or "none"
	busy     int             // thousandths of a core that are in use
	gpus     map[string]bool // whether each GPU is in use, by GPU index
}

// parseProperties parses the output of check.sh. The argument asked is the local time at which the
// script was started.
func parseProperties(out []byte, asked time.Time) (s hostProperties) {
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimRight(line, "\n"), " ")
		switch key {
		case "sandbox":
			s.sandbox = value
		case "network":
			s.network = value
		case "clock":
			if at, ok := parseClock(value); ok {
				s.offset = at.Sub(asked)
			}
		case "memory":
			kib, _ := strconv.ParseInt(value, 10, 64)
			s.memory = kib << 10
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
		}
	}
	return s
}

// parseClock parses seconds since 1970. The fraction is optional, because not every date command prints
// one.
func parseClock(text string) (time.Time, bool) {
	seconds, fraction, _ := strings.Cut(text, ".")
	sec, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return time.Time{}, false
	}
	ns, err := strconv.ParseInt(fraction, 10, 64)
	if err != nil || len(fraction) != 9 || ns < 0 {
		ns = int64(time.Second / 2)
	}
	return time.Unix(sec, ns), true
}

// inspection is the parsed output of inspectScript.
type inspection struct {
	facts      host.Facts
	factsErr   error // why no pilot can run on the host
	properties hostProperties
	python     string
	javas      []JavaCheck
	modules    []string
	javaErr    error
}

// inspect inspects a host with a single command. Results that arrived before an error remain valid.
func inspect(ctx context.Context, h *host.Host, site *sites.Site) (g inspection, err error) {
	seek := ""
	if site.Kind.Queue != "" {
		seek = host.SeekShared
	}

	setup := strings.NewReader(strings.Join(site.Setup, "\n")) // not an argument, which other users could read
	began := time.Now()
	out, err := h.Script(ctx, inspectScript(), setup, site.Scratch, seek)
	_, rest, _ := strings.Cut("\n"+string(out), "\n== around\n")
	around, rest, _ := strings.Cut(rest, "\n== host\n")
	about, java, asked := strings.Cut(rest, "\n== java\n")
	// The script reads the clock first, so the offset is accurate to one round trip.
	g.properties = parseProperties([]byte(around+"\n"), began)
	if about == "" && err != nil {
		return g, fmt.Errorf("inspect the host: %w", err)
	}

	if g.facts, g.factsErr = host.ParseFacts([]byte(about + "\n")); g.factsErr == nil {
		g.factsErr = g.facts.ScratchError(h.Name)
	}
	if g.factsErr != nil {
		g.factsErr = fmt.Errorf("inspect the host: %w", g.factsErr)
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
			return found, modules, &setupError{cmp.Or(err, errors.New("the shell exited"))}
		}
	}
	if !asked && err == nil {
		err = errors.New("the output of the check is incomplete")
	}
	return found, modules, err
}

// A setupError reports that one of the site's setup lines failed.
type setupError struct{ err error }

func (e *setupError) Error() string {
	return hint.Add("a line of setup failed: "+e.err.Error(), "run the setup lines on the host by hand, and correct the one that fails")
}
func (e *setupError) Unwrap() error { return e.err }

// java adds notes about a failed or empty search for Java. A failed setup line makes the site unusable if
// pilots run on the login host.
func (c *SiteCheck) java(site *sites.Site, err error) {
	_, failed := errors.AsType[*setupError](err)
	switch {
	case failed && provision.TraitsOf(site).LoginRunsPilots:
		c.fail("%w", err)
	case failed:
		c.warn("on the login host, which may differ from the compute nodes: %w", err)
	case err != nil:
		c.warn("search for java: %w", err)
	case len(c.Java) > 0: // the site has Java
	default:
		text := "java was not found in JAVA_HOME, PATH or /usr/lib/jvm, so jobs that need Java get a runtime from this machine"
		if len(c.JavaModules) > 0 {
			text = hint.Add(text, "add "+sites.SetFlag(site.Name, "setup", loadCommand(c.JavaModules[0])))
		}
		// The check does not run shell startup files, because they may start an agent that only a pilot
		// would clean up.
		if provision.IsRemote(site) {
			text = hint.Add(text, "to include the programs that ~/.bashrc adds, run "+deepCommand(site))
		}
		c.note("%s", text)
	}
}

// loadCommand returns the command that loads a module at a site.
func loadCommand(module string) string { return "module load " + shellquote.Readable(module) }
