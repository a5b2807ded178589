package jobscript

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// record records the current option as a [Directive] with the given effect, and returns that directive.
func (r *reader) record(effect Effect, meaning string) *Directive {
	r.Directives = append(r.Directives, Directive{Line: r.line, Text: r.text, Effect: effect, Meaning: meaning})
	return r.last()
}

func (r *reader) last() *Directive { return &r.Directives[len(r.Directives)-1] }

// replace is like record, but also marks an earlier directive with the same key as ignored.
func (r *reader) replace(key string, effect Effect, meaning string) *Directive {
	if old := r.find(key); old != nil {
		*old = Directive{Line: old.Line, Text: old.Text, Effect: Ignored, Meaning: fmt.Sprintf("overridden by line %d", r.line)}
	}
	r.record(effect, meaning).key = key
	return r.last()
}

// find returns the directive with the given key, or nil if there is none.
func (r *reader) find(key string) *Directive {
	if i := slices.IndexFunc(r.Directives, func(d Directive) bool { return d.key == key }); i >= 0 {
		return &r.Directives[i]
	}
	return nil
}

func (r *reader) apply(key, format string, args ...any) *Directive {
	return r.replace(key, Applied, fmt.Sprintf(format, args...))
}

func (r *reader) refuse(format string, args ...any) { r.record(Refused, fmt.Sprintf(format, args...)) }

func (r *reader) ignore(why string) { r.record(Ignored, why).Warning = why }

// flagIsSet reports whether the named flag is set on zorilla's command line.
func (r *reader) flagIsSet(flag string) bool { return slices.Contains(r.flags.Set, flag) }

// A form describes how one kind of option value is parsed and displayed.
type form[T any] struct {
	parse    func(string) (T, bool)
	show     func(T) string
	expected string // describes valid values, for error messages
}

// set parses value in form f and stores it in *to, and reports whether it did. An invalid value makes the
// directive refused. The argument what describes the value, and is the directive's key. If the command
// line sets the named flag, the directive is ignored and the value is not parsed.
func set[T any](r *reader, to *T, f form[T], value, what, flag string) bool {
	if r.flagIsSet(flag) {
		r.record(Ignored, "overridden by --"+flag)
		return false
	}

	v, ok := f.parse(value)
	if !ok {
		why := cmp.Or(placeholderWarning(value), "expected "+f.expected)
		d := r.record(Refused, why)
		if flag != "" {
			d.Problem = why
			d.Meaning = hint.Add(why, "to override the directive, add --"+flag)
		}
		return false
	}

	*to = v
	r.apply(what, "%s: %s", what, f.show(v)).flag = flag
	return true
}

const usedWhereKnown = "used at sites whose scheduler knows this name"

// setName records a cluster-specific name, such as that of a queue. It replaces earlier names of the same
// kind.
func (r *reader) setName(kind gat.NameKind, value string) {
	r.Names = slices.DeleteFunc(r.Names, func(n gat.Name) bool { return n.Kind == kind })
	r.replace(string(kind), SiteSpecific, usedWhereKnown)
	r.storeName(kind, value)
}

// addName is like setName, for the kinds of name of which a job may have several.
func (r *reader) addName(kind gat.NameKind, value string) {
	r.record(SiteSpecific, usedWhereKnown)
	r.storeName(kind, value)
}

func (r *reader) storeName(kind gat.NameKind, value string) {
	r.last().Warning = placeholderWarning(value)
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
	return func(r *reader, _ string) { r.record(NotApplicable, why) }
}

// refused returns a handler for an option with which the script cannot run.
func refused(why string) handler {
	return func(r *reader, _ string) { r.record(Refused, why) }
}

// always returns a handler for an option that requests something which every worker has anyway.
func always(what string) handler {
	return func(r *reader, _ string) { r.record(Applied, what) }
}

// Option handlers that several schedulers share.
var (
	forQueue   = noMeaning("affects only the position in a queue, and zorilla queues pilots rather than the script")
	forSubmit  = noMeaning("affects only the submit command")
	forBinding = noMeaning("the host chooses the cores and devices for each process")
	forHosts   = noMeaning("zorilla chooses the hosts, and fills them with processes one after another")
	forLimit   = noMeaning("workers do not have this limit")
	forAddress = noMeaning(noMail)
	dependency = refused(hint.Add("dependencies on other jobs are not supported",
		"remove the line, and chain the runs: zorilla run A && zorilla run B"))
	interactive  = refused(hint.Add("interactive jobs are not supported", "remove the line"))
	inSubmitDir  = always("the script starts in the worker's copy of your current directory")
	exportAll    = always("the variables that the script reads are sent to the workers")
	loginEnviron = always("workers always have your login environment")
)

const noMail = "zorilla sends no mail, but --on-end COMMAND runs a local command when the run ends"

// deferredStart handles an option that delays the start of the job. The delay is not applied.
func deferredStart(r *reader, value string) {
	if d := r.record(NotApplicable, "the run starts immediately"); value != "now" {
		d.Warning = r.text + " is ignored: the run starts immediately"
	}
}
