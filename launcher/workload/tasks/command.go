package tasks

import (
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A Command is a command whose arguments contain placeholders for the values of a sweep.
type Command struct {
	// Own determines whether one of [Sweep.FileValues] names a file that only its task receives. It returns the
	// argument to use on the worker, and the file's path in the worker's directory. At is empty for a file
	// that every task receives. Both results are empty for any other value. Own may be nil.
	Own func(value string) (word, at string)
	// AtSite reports whether such a value was read at a site or names a file there, and returns its form on the worker.
	// An argument with any text of that value is passed to none of the other functions. AtSite may be nil.
	AtSite func(p *Param, value string) (word string, ok bool)
	// Path translates an argument that may be a path to its form on the worker. Typed reports whether
	// [Param.IsTyped] is true for all values in it. If Path is nil, arguments are not changed.
	Path func(word string, typed bool) string
	// Existing is like Path, but only for the path of an existing file. It is called for arguments that
	// need not be paths, so it must be fast. It is nil if Path is.
	Existing func(word string, typed bool) string
	// Lines maps each value that a shell runs as a command line to its form on the worker. It may be nil.
	Lines map[string]string

	sweep *Sweep
	words [][]part
}

// Command finds the placeholders in a command. If there is none for --each, its value becomes the last
// argument, as with xargs and GNU parallel.
func (s *Sweep) Command(argv []string) *Command {
	c := &Command{sweep: s}
	for _, w := range argv {
		c.words = append(c.words, s.parts(w))
	}
	if i := s.Each(); i >= 0 && !c.Uses(i) {
		c.words = append(c.words, []part{{placeholder: placeholder(i)}})
	}
	return c
}

// MapText applies change to an argument in which mark stands for each placeholder, and restores the placeholders in the
// result. Change also gets the parameters that the argument uses. It must keep all marks.
func (s *Sweep) MapText(word, mark string, change func(text string, used []*Param) string) string {
	var text strings.Builder
	var names []string
	var used []*Param
	for _, p := range s.parts(word) {
		if p.placeholder == noPlaceholder {
			text.WriteString(p.text)
			word = word[len(p.text):]
			continue
		}

		end := strings.IndexByte(word, '}') + 1
		names = append(names, word[:end])
		word = word[end:]
		text.WriteString(mark)
		if p.placeholder >= 0 {
			used = append(used, &s.Params[p.placeholder])
		}
	}

	result := change(text.String(), used)
	for _, name := range names {
		result = strings.Replace(result, mark, name, 1)
	}
	return result
}

// Uses reports whether the command has a placeholder for the parameter with the given index.
func (c *Command) Uses(param int) bool {
	return slices.ContainsFunc(c.words, func(w []part) bool {
		return slices.ContainsFunc(w, func(one part) bool { return one.placeholder == placeholder(param) })
	})
}

// Varies reports whether any argument differs from task to task.
func (c *Command) Varies() bool {
	return slices.ContainsFunc(c.words, func(w []part) bool { return len(w) > 1 || w[0].placeholder != noPlaceholder })
}

var extension = lazyregexp.New(`\.[A-Za-z]`)

// mayBePath is called for each task, so it avoids the regular expression where it can.
func mayBePath(text string) bool {
	return strings.Contains(text, "/") || (strings.Contains(text, ".") && extension.MatchString(text))
}

// Args returns the command and arguments of the task with the given index.
func (c *Command) Args(index int) []string {
	values := c.sweep.Values(index)
	argv := make([]string, len(c.words))
	for i, w := range c.words {
		argv[i] = c.expand(w, index, values)
	}
	return argv
}

func (c *Command) expand(w []part, index int, values []string) string {
	text := "" // most arguments have one part, which is then not copied
	for _, p := range w {
		switch p.placeholder {
		case noPlaceholder:
			text += p.text
		case numberPlaceholder:
			text += strconv.Itoa(c.sweep.Number(index))
		case arrayPlaceholder:
			text += p.of(c.sweep.paddedNumber(index))
		default:
			text += p.of(values[p.placeholder])
		}
	}
	return text
}

// Task returns the number, arguments and inputs that are specific to the task with the given index, for
// sending to a pilot.
func (c *Command) Task(index int) *sweep.Task {
	t := &sweep.Task{Number: uint64(c.sweep.Number(index))}
	v := taskValues{index: index, typed: c.sweep.Values(index)}
	v.sent = v.typed

	for i := range c.sweep.Params {
		p := &c.sweep.Params[i]
		if !p.NamesFiles() || c.Own == nil {
			continue
		}
		if c.AtSite != nil {
			if word, ok := c.AtSite(p, v.typed[i]); ok {
				v.typed[i] = word
				v.sent[i] = word
				v.atSite = append(v.atSite, placeholder(i))
				continue
			}
		}

		word, at := c.Own(v.typed[i])
		if at != "" && !slices.Contains(t.Inputs, at) {
			t.Inputs = append(t.Inputs, at)
		}
		if word == "" {
			continue
		}
		if v.files == nil {
			v.sent = slices.Clone(v.typed)
		}
		v.sent[i] = word
		v.files = append(v.files, placeholder(i))
	}

	for i, w := range c.words {
		if len(w) > 1 || w[0].placeholder != noPlaceholder {
			t.Args = append(t.Args, sweep.Arg{At: i, Text: c.argument(w, &v)})
		}
	}
	return t
}

// taskValues holds the values of one task, in the order of Sweep.Params.
type taskValues struct {
	index int
	typed []string      // as the user wrote them
	sent  []string      // with the workers' paths for files
	files []placeholder // the values that name a file

	atSite []placeholder // the values for which [Command.AtSite] reports true; typed has their form on the worker
}

// hasSiteValue reports whether an argument contains text that came from a site.
func (v *taskValues) hasSiteValue(w []part) bool {
	return slices.ContainsFunc(w, func(p part) bool { return slices.Contains(v.atSite, p.placeholder) })
}

// pathPrefix matches the text before a path in an argument: an option, or a list separator.
var pathPrefix = lazyregexp.New(`([=,:@]|^-[A-Za-z]|(^|=)\./)$`)

// argument returns an argument of a task in its form on the worker.
func (c *Command) argument(w []part, v *taskValues) string {
	if len(w) == 1 && c.Lines != nil {
		if line, ok := c.Lines[c.expand(w, v.index, v.typed)]; ok {
			return line
		}
	}
	if c.Path == nil || v.hasSiteValue(w) {
		return c.expand(w, v.index, v.sent)
	}

	hasFilePath := false
	for i, p := range w {
		startsLikeValue := p.word == 0 && (p.modifier == whole || p.modifier == noExtension)
		if !slices.Contains(v.files, p.placeholder) || !startsLikeValue {
			continue
		}
		before := ""
		if i > 0 {
			before = w[i-1].text
		}

		begins := i == 0 || pathPrefix.MatchString(before)
		ends := i == len(w)-1 || strings.IndexAny(w[i+1].text, "/,:") == 0
		if begins && ends && p.modifier == whole { // the task's file, or a path in its directory
			return c.expand(w, v.index, v.sent)
		}
		isBelowDir := strings.HasSuffix(before, "/") && !strings.HasSuffix(before, "://") // such as out/{.}.bam
		hasFilePath = hasFilePath || begins || !isBelowDir
	}

	text := c.expand(w, v.index, v.typed)
	for _, p := range v.files {
		// An argument such as {//}/{/} must not send the task's file to all tasks.
		before, ok := strings.CutSuffix(text, strings.TrimPrefix(v.typed[p], "./"))
		if ok && (before == "" || pathPrefix.MatchString(before)) {
			if v.sent[p] == v.typed[p] {
				return text
			}
			return strings.TrimSuffix(before, "./") + v.sent[p]
		}
	}

	typed := !slices.ContainsFunc(w, func(p part) bool {
		return p.placeholder >= 0 && !c.sweep.Params[p.placeholder].IsTyped()
	})

	switch {
	case hasFilePath:
		// An argument such as {}.idx or {.}.bam names another file. Unless that exists, it is next to the task's file.
		if to := c.Existing(text, typed); to != text {
			return to
		}
		return c.expand(w, v.index, v.sent)
	case mayBePath(text):
		return c.Path(text, typed)
	}
	return c.Existing(text, typed)
}
