package sites

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
)

// dialectKeys maps the keys of a [dialect.NAME] table to the functions that parse them.
var dialectKeys = map[string]func(f *siteField, d *gat.CustomDialect){
	"submit":     func(f *siteField, d *gat.CustomDialect) { d.Submit = f.template("bsub < {script}") },
	"status":     func(f *siteField, d *gat.CustomDialect) { d.Status = f.template("bjobs {ids}") },
	"cancel":     func(f *siteField, d *gat.CustomDialect) { d.Cancel = f.template("bkill {ids}") },
	"id":         func(f *siteField, d *gat.CustomDialect) { d.ID = f.template("Job <([0-9]+)>") },
	"job":        func(f *siteField, d *gat.CustomDialect) { d.Job = f.template("^(?P<id>[0-9]+) (?P<state>[A-Z]+)") },
	"states":     func(f *siteField, d *gat.CustomDialect) { d.States = f.pairs("PEND", "queued") },
	"array":      func(f *siteField, d *gat.CustomDialect) { d.Array = f.boolean() },
	"task":       func(f *siteField, d *gat.CustomDialect) { d.Task = f.template("{id}[{index}]") },
	"directives": func(f *siteField, d *gat.CustomDialect) { d.Directives = f.templates("#BSUB -q {queue}") },
	"env":        func(f *siteField, d *gat.CustomDialect) { d.Env = f.pairs("GAT_JOB", "$LSB_JOBID") },
}

// neededDialectKeys are the keys that the definition of a custom scheduler, a [dialect.NAME] table, must
// have to submit and track jobs.
var neededDialectKeys = []string{"submit", "status", "cancel", "id", "job", "states"}

const maxTemplate = 4 << 10 // maximum size of a template or pattern in bytes

// dialects reads the [dialect.NAME] tables of a sites file, which define custom schedulers.
func (r *sitesReader) dialects(v any) map[string]gat.CustomDialect {
	tables, ok := v.(map[string]any)
	switch {
	case v == nil:
		return nil
	case !ok:
		r.errorf([]string{"dialect"}, "", `"dialect" must be a table of dialects`)
		r.hintf("write [dialect.NAME]")
		return nil
	case len(tables) > maxDialects:
		r.errorf([]string{"dialect"}, "", "the file has %d dialects, but the limit is %d", len(tables), maxDialects)
		return nil
	}

	all := make(map[string]gat.CustomDialect)
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		path := []string{"dialect", name}
		t, ok := tables[name].(map[string]any)
		switch {
		case !ok:
			r.errorf(path, "", "%q is not a table", name)
			r.hintf("write [dialect.NAME] above the keys of a dialect")
		case !validDialectName(name):
			r.errorf(path, "", "invalid dialect name %q: a name has at most 32 lower-case letters, digits and hyphens, and starts with a letter", name)
		default:
			all[name] = r.dialect(path, name, t)
		}
	}
	return all
}

func (r *sitesReader) dialect(path []string, name string, t map[string]any) gat.CustomDialect {
	d := gat.CustomDialect{Name: name}
	known := slices.Sorted(maps.Keys(dialectKeys))
	before := len(r.errs)

	for _, key := range slices.Sorted(maps.Keys(t)) {
		f := &siteField{r: r, path: append(slices.Clone(path), key), key: key, value: t[key]}
		read, ok := dialectKeys[key]
		if !ok {
			r.errorf(f.path, "", "dialect %q: unknown key %q", name, key)
			r.hintf("%s", suggest(key, "keys", known))
			continue
		}
		read(f, &d)
	}

	for _, key := range neededDialectKeys {
		if _, ok := t[key]; !ok {
			r.errorf(path, "", "dialect %q: the key %q is missing", name, key)
		}
	}

	if len(r.errs) > before || r.rules.Dialect == nil {
		return d
	}
	if err := r.rules.Dialect(d); err != nil {
		if e, ok := errors.AsType[*gat.DialectError](err); ok && dialectKeys[e.Key] != nil {
			path = append(path, e.Key)
		}
		r.errorf(path, "", "dialect %q: %v", name, err)
	}
	return d
}

// validDialectName reports whether s is valid as the start of a URL scheme.
func validDialectName(s string) bool {
	return validSiteName(s) && s[0] >= 'a' && s[0] <= 'z'
}

// template reads a command template or pattern of a custom scheduler. The example is for error messages.
func (f *siteField) template(example string) string {
	s, ok := f.text(example)
	if ok {
		f.checkTemplate(s)
	}
	return s
}

func (f *siteField) checkTemplate(s string) {
	switch {
	case strings.TrimSpace(s) == "":
		f.errorf("the value is empty")
	case len(s) > maxTemplate:
		f.errorf("the value is longer than %d bytes", maxTemplate)
	case strings.ContainsRune(s, 0):
		f.errorf("the value contains a NUL byte")
	}
}

func (f *siteField) templates(example string) []string {
	out := f.texts(example, false)
	if len(out) > 100 {
		f.errorf("the list has more than 100 lines")
		return nil
	}
	for _, s := range out {
		if strings.ContainsAny(s, "\n\r") {
			f.errorf("the item %q has more than one line", s)
		}
		f.checkTemplate(s)
	}
	return out
}

// pairs reads a table of strings. The key and value are an example for error messages.
func (f *siteField) pairs(key, value string) map[string]string {
	t, ok := f.value.(map[string]any)
	if !ok {
		f.errorf("expected a table of strings, found %s", describeType(f.value))
		f.hintf("write %s = {%s = %q}", f.key, key, value)
		return nil
	}
	if len(t) > 100 {
		f.errorf("the table has more than 100 entries")
		return nil
	}

	out := make(map[string]string)
	for _, k := range slices.Sorted(maps.Keys(t)) {
		s, ok := t[k].(string)
		if !ok {
			f.r.errorf(append(slices.Clone(f.path), k), f.site, "%s.%s: expected a string, found %s", f.key, k, describeType(t[k]))
			f.hintf("write, for example, %s = %q", key, value)
			continue
		}
		if len(k) > 255 || len(s) > maxTemplate || strings.ContainsRune(k+s, 0) {
			f.r.errorf(append(slices.Clone(f.path), k), f.site, "%s: the entry %s is too long or contains a NUL byte", f.key, fmt.Sprintf("%.40q", k))
			continue
		}
		out[k] = s
	}
	return out
}
