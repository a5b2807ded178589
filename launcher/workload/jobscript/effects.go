package jobscript

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
)

// note records the current option as a [Directive] with the given effect, and returns that directive.
func (r *reader) note(effect Effect, meaning string) *Directive {
	r.Directives = append(r.Directives, Directive{Line: r.line, Text: r.text, Effect: effect, Meaning: meaning})
	return r.last()
}

func (r *reader) last() *Directive { return &r.Directives[len(r.Directives)-1] }

// replace is like note, but also marks an earlier directive with the same key as ignored.
func (r *reader) replace(key string, effect Effect, meaning string) *Directive {
	if old := r.find(key); old != nil {
		*old = Directive{Line: old.Line, Text: old.Text, Effect: Ignored, Meaning: fmt.Sprintf("line %d replaces it", r.line)}
	}
	r.note(effect, meaning).key = key
	return r.last()
}

// find returns the directive with the given key, or nil if there is none.
func (r *reader) find(key string) *Directive {
	if i := slices.IndexFunc(r.Directives, func(d Directive) bool { return d.key == key }); i >= 0 {
		return &r.Directives[i]
	}
	return nil
}

func (r *reader) obey(key, format string, args ...any) *Directive {
	return r.replace(key, Obeyed, fmt.Sprintf(format, args...))
}

func (r *reader) refuse(format string, args ...any) { r.note(Refused, fmt.Sprintf(format, args...)) }

func (r *reader) ignore(why string) { r.note(Ignored, why).Warning = why }

// given reports whether the named flag is set on zorilla's command line.
func (r *reader) given(flag string) bool { return slices.Contains(r.flags.Set, flag) }

// A form describes how one kind of option value is parsed and displayed.
type form[T any] struct {
	parse func(string) (T, bool)
	show  func(T) string
	want  string // describes valid values, for error messages
}

// set parses value in form f and stores it in *to, and reports whether it did. An invalid value makes the
// directive refused. The argument what describes the value, and is the directive's key. If the command
// line sets the named flag, the directive is ignored and the value is not parsed.
func set[T any](r *reader, to *T, f form[T], value, what, flag string) bool {
	if r.given(flag) {
		r.note(Ignored, "--"+flag+" replaces it")
		return false
	}
	v, ok := f.parse(value)
	if !ok {
		why := cmp.Or(unfilled(value), "want "+f.want)
		d := r.note(Refused, why)
		if flag != "" {
			d.Problem = why
			d.Meaning += ", or give --" + flag
		}
		return false
	}
	*to = v
	r.obey(what, "%s: %s", what, f.show(v)).flag = flag
	return true
}

const whereKnown = "used at sites whose scheduler knows it"

// setName records a cluster-specific name, such as that of a queue. It replaces earlier names of the same
// kind.
func (r *reader) setName(kind gat.NameKind, value string) {
	r.Names = slices.DeleteFunc(r.Names, func(n gat.Name) bool { return n.Kind == kind })
	r.replace(string(kind), ClustersOwn, whereKnown)
	r.keepName(kind, value)
}

// addName is like setName, for the kinds of name of which a job may have several.
func (r *reader) addName(kind gat.NameKind, value string) {
	r.note(ClustersOwn, whereKnown)
	r.keepName(kind, value)
}

func (r *reader) keepName(kind gat.NameKind, value string) {
	r.last().Warning = unfilled(value)
	if r.last().Warning != "" {
		return
	}
	for value := range strings.FieldsFuncSeq(value, func(c rune) bool { return c == ',' && kind == gat.QueueName }) {
		r.Names = append(r.Names, gat.Name{Kind: kind, Value: value, Scheduler: r.scheduler})
	}
}

// named returns a handler for an option whose value is a cluster-specific name.
func named(kind gat.NameKind) handler {
	return func(r *reader, value string) { r.setName(kind, value) }
}

// noMeaning returns a handler for an option that has no effect in Zorilla.
func noMeaning(why string) handler {
	return func(r *reader, _ string) { r.note(NoMeaning, why) }
}

// refused returns a handler for an option with which the script cannot run.
func refused(why string) handler {
	return func(r *reader, _ string) { r.note(Refused, why) }
}

// always returns a handler for an option that requests something which every worker has anyway.
func always(what string) handler {
	return func(r *reader, _ string) { r.note(Obeyed, what) }
}

// Handlers that all dialects share.
var (
	forQueue     = noMeaning("it is about the job's place in a queue, and a queue sees only pilots")
	forSubmit    = noMeaning("it is about the submit command")
	forBinding   = noMeaning("the host decides on which cores and devices a process runs")
	forHosts     = noMeaning("zorilla places the workers, and fills one after the other with processes")
	forLimit     = noMeaning("workers have no such limit")
	forAddress   = noMeaning(noMail)
	dependency   = refused("it waits for other jobs of its cluster; remove the line, and put && between two runs")
	interactive  = refused("a worker has no terminal; remove the line")
	inSubmitDir  = always("it starts in its copy of the directory that you are in")
	exportAll    = always("the variables that the script reads go along")
	loginEnviron = always("a worker has the environment of your login")
)

const noMail = "no mail is sent; --on-end COMMAND runs a command here when the run ends"

// later handles an option that delays the start of the job. The delay is not applied.
func later(r *reader, value string) {
	if d := r.note(NoMeaning, "the run begins now"); value != "now" {
		d.Warning = r.text + " is left out: the run begins now"
	}
}
