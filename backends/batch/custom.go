package batch

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// Size limits for the definition of a custom scheduler in a sites file.
const (
	maxPattern    = 4 << 10
	maxDirectives = 100
)

var (
	customName  = lazyregexp.New(`^[a-z][a-z0-9-]{0,31}$`)
	customID    = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._@#\[\]-]*$`)
	placeholder = lazyregexp.New(`\{([a-z_0-9]+)(?::([^{}]*))?\}`)
	fedTool     = lazyregexp.New(`(?s)^\s*(?:printf|echo|cat)\s.*?\s\|\s+(\S+)`) // a program whose input comes from a pipe
	safe        = lazyregexp.New(`^[A-Za-z0-9_.,:/@=+*-]*$`)

	placeholders = []string{"script", "ids", "ids_comma", "user", "name", "count", "nodes", "cores", "gpus", "queue", "account", "constraint",
		"walltime_s", "walltime_m", "walltime_hm", "walltime_hms", "memory_kb", "memory_mb", "memory_gb", "native"}
	variables   = []string{"GAT_JOB", "GAT_CORES", "GAT_MEMORY", "GAT_GPUS", "GAT_LEFT"}
	stateNames  = []gat.State{gat.Unknown, gat.Queued, gat.Held, gat.Running, gat.Done, gat.Failed, gat.Cancelled}
	defaultTask = "{id}[{index}]"
)

// custom is a parsed and validated [gat.CustomDialect].
type custom struct {
	gat.CustomDialect
	id, job *regexp.Regexp
	states  map[string]gat.State
}

// Custom returns the dialect that cfg describes. The error is a [gat.DialectError].
func Custom(cfg gat.CustomDialect) (*Dialect, error) {
	c, err := readCustom(cfg)
	if err != nil {
		return nil, err
	}

	tool := strings.Fields(cfg.Submit)[0]
	if m := fedTool.FindStringSubmatch(cfg.Submit); m != nil {
		tool = m[1]
	}
	if !safe.MatchString(tool) || strings.Contains(tool, "=") {
		tool = "sh" // the submit command is compound shell code, so there is no single program to search for
	}

	d := &Dialect{
		Name:       cfg.Name,
		Title:      cfg.Name,
		Tool:       tool,
		Variables:  customVariables,
		ID:         func(id gat.JobID) bool { return customID.MatchString(string(id)) && len(id) <= 128 },
		JobName:    customJobName,
		Refuse:     c.refuse,
		Submit:     c.submit,
		Directives: c.directives,
		IDs:        c.ids,
		Env:        func(*Job) string { return c.env() },
		Status:     func(ids []gat.JobID) string { return "set -f\n" + fill(c.Status, idValues(ids)) + "\n" },
		States:     c.list,
		Cancel: func(ids []gat.JobID) []string {
			return []string{"/bin/sh", "-c", "set -f\n" + fill(c.Cancel, idValues(ids)) + "\n"}
		},
		Gone:       lazyregexp.New(`(?i)finished|completed|not found|couldn't find|unknown job|no such job|does not exist|not exist|already|is being terminated|invalid job|invalid state for job|invalid for state|no matching job|nonexistent job`),
		NoJobNames: c.job.SubexpIndex("name") < 0,

		// The fields are those with a placeholder. The dialect's author decides which of them the scheduler needs.
		Support: gat.Support{
			Fields: []gat.Field{
				gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldWalltime,
				gat.FieldQueue, gat.FieldAccount, gat.FieldConstraint, gat.FieldNative,
			},
			Ignored:   []gat.Field{gat.FieldDisk, gat.FieldWarning},
			ViaNative: []gat.Field{gat.FieldExclusive},
		},
	}
	if cfg.Array {
		d.MaxTasks = 1000
	}
	return d, nil
}

func readCustom(cfg gat.CustomDialect) (*custom, error) {
	c := &custom{CustomDialect: cfg, states: make(map[string]gat.State)}

	if !customName.MatchString(cfg.Name) {
		return nil, keyErrorf("name", "%q must be 1 to 32 characters from a-z, 0-9 and -, and start with a letter", cfg.Name)
	}
	for _, t := range []struct{ key, text string }{{"submit", cfg.Submit}, {"status", cfg.Status}, {"cancel", cfg.Cancel}} {
		if strings.TrimSpace(t.text) == "" {
			return nil, keyErrorf(t.key, "must not be empty")
		}
		if err := checkPlaceholders(t.text); err != nil {
			return nil, keyErrorf(t.key, "%w", err)
		}
	}
	if !strings.Contains(cfg.Cancel, "{ids") {
		return nil, keyErrorf("cancel", "must contain {ids} or {ids_comma}")
	}

	if len(cfg.Directives) > maxDirectives {
		return nil, keyErrorf("directives", "has %d lines, but the limit is %d", len(cfg.Directives), maxDirectives)
	}
	for _, line := range cfg.Directives {
		if err := checkPlaceholders(line); err != nil {
			return nil, keyErrorf("directives", "%w", err)
		}
		if !strings.HasPrefix(line, "#") || strings.ContainsAny(line, "\r\n") {
			return nil, keyErrorf("directives", "%.80q must be a single line that starts with #", line)
		}
	}

	var err error
	if c.id, err = pattern(cfg.ID); err != nil {
		return nil, keyErrorf("id", "%w", err)
	}
	if c.job, err = pattern(cfg.Job); err != nil {
		return nil, keyErrorf("job", "%w", err)
	}
	for _, group := range []string{"id", "state"} {
		if c.job.SubexpIndex(group) < 0 {
			return nil, keyErrorf("job", "must contain the group (?P<%s>...)", group)
		}
	}

	if len(cfg.States) == 0 {
		return nil, keyErrorf("states", "must not be empty")
	}
	for _, word := range slices.Sorted(maps.Keys(cfg.States)) {
		i := slices.IndexFunc(stateNames, func(s gat.State) bool { return s.String() == cfg.States[word] })
		if i < 0 {
			return nil, keyErrorf("states", "%s is mapped to %q, which is not one of unknown, queued, held, running, done, failed, cancelled", word, cfg.States[word])
		}
		c.states[word] = stateNames[i]
	}

	if c.Task == "" {
		c.Task = defaultTask
	}
	if c.Array && (!strings.Contains(c.Task, "{id}") || !strings.Contains(c.Task, "{index")) {
		return nil, keyErrorf("task", "%q must contain {id}, and either {index} or {index0}", c.Task)
	}
	if c.Array && !strings.Contains(cfg.Submit+strings.Join(cfg.Directives, ""), "{count") {
		return nil, keyErrorf("array", "requires {count} in submit or in directives")
	}

	for _, name := range slices.Sorted(maps.Keys(cfg.Env)) {
		if !slices.Contains(variables, name) {
			return nil, keyErrorf("env", "%q is not one of the supported variables %s", name, strings.Join(variables, ", "))
		}
		if strings.ContainsAny(cfg.Env[name], "\"\r\n") {
			return nil, keyErrorf("env", "the value of %s must be a single line without double quotes", name)
		}
	}

	return c, nil
}

// keyErrorf returns the error for a mistake in one key of a custom scheduler's definition.
func keyErrorf(key, format string, args ...any) error {
	return &gat.DialectError{Key: key, Err: fmt.Errorf(format, args...)}
}

func pattern(text string) (*regexp.Regexp, error) {
	switch {
	case text == "":
		return nil, errors.New("must not be empty")
	case len(text) > maxPattern:
		return nil, fmt.Errorf("is longer than %d bytes", maxPattern)
	}
	return regexp.Compile("(?m)" + text)
}

func checkPlaceholders(text string) error {
	if len(text) > maxPattern {
		return fmt.Errorf("is longer than %d bytes", maxPattern)
	}
	if strings.IndexByte(text, 0) >= 0 {
		return errors.New("contains a NUL byte")
	}
	for _, m := range placeholder.FindAllStringSubmatch(text, -1) {
		if !slices.Contains(placeholders, m[1]) {
			return hint.Errorf(fmt.Errorf("unknown placeholder {%s}", m[1]), "use one of %s", strings.Join(placeholders, ", "))
		}
		if strings.Contains(m[0], ":") && !strings.Contains(m[2], "%s") {
			return fmt.Errorf("the placeholder %s must contain %%s, which stands for the value", m[0])
		}
	}
	return nil
}

// fill replaces the placeholders in text with their values.
func fill(text string, values map[string]string) string {
	return placeholder.ReplaceAllStringFunc(text, func(s string) string {
		m := placeholder.FindStringSubmatch(s)
		value := values[m[1]]
		if m[1] == "count" && value == "1" && strings.Contains(s, ":") {
			return "" // a single job is not an array
		}
		if value == "" || !strings.Contains(s, ":") {
			return value
		}
		return strings.ReplaceAll(m[2], "%s", value)
	})
}

func idValues(ids []gat.JobID) map[string]string {
	args := make([]string, len(ids))
	for i, id := range ids {
		args[i] = string(id)
	}
	return map[string]string{"ids": strings.Join(args, " "), "ids_comma": strings.Join(args, ","), "user": "$(id -un)"}
}

func customJobName(name string) string {
	if c := name[0] | 0x20; c < 'a' || c > 'z' {
		return "j" + name
	}
	return name
}

// values returns the placeholder values for j.
func (c *custom) values(j *Job) map[string]string {
	r := j.Spec.Resources
	v := map[string]string{"script": `"$gat_script"`, "user": "$(id -un)", "name": j.Name, "count": strconv.Itoa(j.Count),
		"nodes": strconv.Itoa(max(r.Nodes, 1)), "queue": r.Queue, "account": r.Account, "constraint": r.Constraint}
	number := func(name string, n int64) {
		if n > 0 {
			v[name] = strconv.FormatInt(n, 10)
		}
	}

	number("cores", int64(r.Cores))
	number("gpus", int64(r.GPUs))
	number("memory_kb", (r.Memory+1<<10-1)>>10)
	number("memory_mb", (r.Memory+1<<20-1)>>20)
	number("memory_gb", (r.Memory+1<<30-1)>>30)
	if m := Minutes(r.Walltime); m > 0 {
		number("walltime_s", Seconds(r.Walltime))
		number("walltime_m", m)
		v["walltime_hm"] = fmt.Sprintf("%d:%02d", m/60, m%60)
		v["walltime_hms"] = HMS(r.Walltime)
	}

	args, _ := Native(r.Native) // Dialect.valid has already checked the flags
	v["native"] = shellquote.Join(args)
	return v
}

func (c *custom) refuse(spec gat.JobSpec) error {
	r := spec.Resources
	for _, t := range []struct{ key, value string }{{"queue", r.Queue}, {"account", r.Account}, {"constraint", r.Constraint}} {
		if !safe.MatchString(t.value) {
			return &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: fmt.Errorf("invalid %s %q: the dialect %s accepts only letters, digits and _.,:/@=+*-", t.key, t.value, c.Name),
				Key: t.key}
		}
	}
	return nil
}

func (c *custom) submit(j *Job) ([]string, error) {
	text := fill(c.Submit, c.values(j))
	if !strings.Contains(c.Submit, "{script") {
		return []string{"/bin/sh", "-c", text}, nil
	}
	return []string{"/bin/sh", "-c", gat.ScratchScript + `umask 077
gat_script=$(mktemp "$(gat_temp)/gat-job-XXXXXX") || exit
trap 'rm -f "$gat_script"' 0
trap 'exit 1' HUP INT PIPE TERM
cat >"$gat_script" && chmod 700 "$gat_script" || exit
` + text + "\n"}, nil
}

// directives returns the directive lines for j. It omits a line if one of its required placeholders has no
// value.
func (c *custom) directives(j *Job) []string {
	values := c.values(j)
	var lines []string
	for _, line := range c.Directives {
		given := true
		for _, m := range placeholder.FindAllStringSubmatch(line, -1) {
			given = given && (values[m[1]] != "" || strings.Contains(m[0], ":"))
		}
		if given {
			lines = append(lines, fill(line, values))
		}
	}
	return lines
}

func (c *custom) env() string {
	var b strings.Builder
	for _, name := range variables {
		if text, ok := c.Env[name]; ok {
			fmt.Fprintf(&b, "%[1]s=\"%[2]s\"; [ -n \"$%[1]s\" ] && export %[1]s || unset %[1]s\n", name, text)
		} else {
			fmt.Fprintf(&b, "unset %s\n", name)
		}
	}
	return b.String()
}

func (c *custom) ids(out string, j *Job) []gat.JobID {
	var found []gat.JobID
	for _, m := range c.id.FindAllStringSubmatch(out, -1) {
		id := m[0]
		if len(m) > 1 {
			id = m[1]
		}
		if !customID.MatchString(id) {
			continue
		}
		if j.Count <= 1 {
			found = append(found, gat.JobID(id))
			continue
		}
		for n := range j.Count {
			found = append(found, gat.JobID(strings.NewReplacer("{id}", id, "{index}", strconv.Itoa(n+1), "{index0}", strconv.Itoa(n)).Replace(c.Task)))
		}
	}
	return found
}

// list parses the output of the Status command.
func (c *custom) list(out string) (*Listing, error) {
	var l Listing
	matched := false
	unmatched := ""
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		m := c.job.FindStringSubmatch(line)
		if m == nil {
			if line != "" {
				unmatched = line
			}
			continue
		}

		matched = true
		group := func(name string) string {
			if i := c.job.SubexpIndex(name); i >= 0 {
				return m[i]
			}
			return ""
		}

		id := gat.JobID(group("id"))
		if !customID.MatchString(string(id)) {
			return nil, fmt.Errorf("invalid job ID %.80q", id)
		}

		state, isKnown := c.states[group("state")]
		st := gat.JobStatus{State: state, Exit: -1, Reason: group("reason")}
		if !isKnown {
			st = UnknownState(group("state"))
			st.Reason += ", which the dialect's states table should list"
		}
		st.ID = id
		if state == gat.Done {
			st.Exit = 0
		}
		if code, ok := Number(group("exit")); ok && state == gat.Failed {
			st.Exit = code
		}
		l.AddNamed(st, group("name"))
	}

	if !matched && unmatched != "" {
		return nil, fmt.Errorf("no line of the status command's output matches the job pattern configured for this scheduler; the last line is %.80q", unmatched)
	}
	return &l, nil
}
