package tasks

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A Command is a command whose arguments contain placeholders for the values of a sweep.
type Command struct {
	// Own determines whether a value of --each names a file that only its task receives. It returns the
	// argument to use on the worker, and the file's path in the worker's directory. At is empty for a file
	// that every task receives. Both results are empty for any other value. Own may be nil.
	Own func(value string) (word, at string)
	// Path translates an argument that may be a path to its form on the worker. If Path is nil, arguments
	// are not changed.
	Path func(word string) string
	// Existing is like Path, but only for the path of an existing file. It is called for arguments that
	// need not be paths, so it must be fast. It is nil if Path is.
	Existing func(word string) string

	sweep *Sweep
	words [][]part
}

// A part is either literal text or a placeholder.
type part struct {
	text        string
	placeholder placeholder
}

// A placeholder identifies the value that replaces {}, {#} or {NAME}. It is an index in Sweep.Params, or a
// negative constant such as numberPlaceholder.
type placeholder int

const (
	noPlaceholder     placeholder = -1 - iota
	numberPlaceholder             // the task's number
	arrayPlaceholder              // the task's number with the leading zeros of --array
)

// Command finds the placeholders in a command. If there is none for --each, its value becomes the last
// argument, as with xargs and GNU parallel.
func (s *Sweep) Command(argv []string) *Command {
	c := &Command{sweep: s}
	for _, w := range argv {
		c.words = append(c.words, s.parts(w))
	}
	if i := s.Each(); i >= 0 && !c.has(placeholder(i)) {
		c.words = append(c.words, []part{{placeholder: placeholder(i)}})
	}
	return c
}

// HasPlaceholder reports whether an argument contains a placeholder.
func (s *Sweep) HasPlaceholder(word string) bool {
	return slices.ContainsFunc(s.parts(word), func(p part) bool { return p.placeholder != noPlaceholder })
}

// IsPlaceholder reports whether {name} is a placeholder.
func (s *Sweep) IsPlaceholder(name string) bool { return s.placeholder(name) != noPlaceholder }

// braces matches possible placeholders.
var braces = lazyregexp.New(`\{(#|[A-Za-z_][A-Za-z0-9_.-]*)?\}`)

// parts splits an argument into literal text and placeholders.
func (s *Sweep) parts(word string) (list []part) {
	from := 0
	for _, at := range braces.FindAllStringIndex(word, -1) {
		p := s.placeholder(word[at[0]+1 : at[1]-1])
		if p == noPlaceholder {
			continue
		}

		if at[0] > from {
			list = append(list, part{word[from:at[0]], noPlaceholder})
		}
		list = append(list, part{placeholder: p})
		from = at[1]
	}

	if from < len(word) || len(list) == 0 {
		list = append(list, part{word[from:], noPlaceholder})
	}
	return list
}

// placeholder returns the placeholder with the given name, or noPlaceholder.
func (s *Sweep) placeholder(name string) placeholder {
	if name == "#" {
		return numberPlaceholder
	}
	if name == "" && len(s.Params) == 0 {
		return arrayPlaceholder
	}
	if i := slices.IndexFunc(s.Params, func(p Param) bool { return p.Name == name }); i >= 0 {
		return placeholder(i)
	}
	return noPlaceholder
}

func (c *Command) has(p placeholder) bool {
	return slices.ContainsFunc(c.words, func(w []part) bool {
		return slices.ContainsFunc(w, func(one part) bool { return one.placeholder == p })
	})
}

// usesBraces matches programs whose own language uses braces.
var usesBraces = lazyregexp.New(`(^|[\s/;|&(])([gmn]?awk|perl|ruby|jq|sed|find)(\s|$)`)

// CheckPlaceholders returns an error if the command contains a {name} that matches no parameter, because every
// task would receive it unchanged.
func (s *Sweep) CheckPlaceholders(typed []string) error {
	for i, w := range typed {
		if usesBraces.MatchString(w) {
			return nil
		}
		if i > 0 && slices.Contains([]string{"-c", "-e", "--eval"}, typed[i-1]) {
			continue // the argument is program text
		}
		for _, at := range braces.FindAllStringSubmatchIndex(w, -1) {
			afterSigil := at[0] > 0 && strings.ContainsRune("$@{", rune(w[at[0]-1]))
			beforeBrace := at[1] < len(w) && w[at[1]] == '}'
			if at[2] < 0 || afterSigil || beforeBrace {
				continue
			}

			name := w[at[2]:at[3]]
			if s.IsPlaceholder(name) {
				continue
			}

			var known []string
			for _, p := range s.Params {
				known = append(known, p.Name)
			}
			advice := fmt.Sprintf("add --grid %s=VALUES, or --grid '%[1]s={%[1]s}' to pass the text unchanged", name)
			if n := format.Nearest(name, known); n != "" {
				advice = fmt.Sprintf("did you mean {%s}?", n)
			}
			return hint.Errorf(fmt.Errorf("the command contains {%s}, but no --grid parameter has that name", name), "%s", advice)
		}
	}
	return nil
}

// Varies reports whether any argument differs from task to task.
func (c *Command) Varies() bool {
	return slices.ContainsFunc(c.words, func(w []part) bool { return len(w) > 1 || w[0].placeholder != noPlaceholder })
}

var extension = lazyregexp.New(`\.[A-Za-z]`)

// mayBePath is called for each task, so it avoids the regular expression where it can.
func mayBePath(text string) bool {
	return strings.Contains(text, "/") || strings.Contains(text, ".") && extension.MatchString(text)
}

// Unused returns the parameters of --grid that the command does not use.
func (c *Command) Unused() (names []string) {
	for i, p := range c.sweep.Params {
		if !c.has(placeholder(i)) {
			names = append(names, p.Name)
		}
	}
	return names
}

// Args returns the command and arguments of the task with the given index.
func (c *Command) Args(index int) []string {
	values := c.sweep.Values(index)
	argv := make([]string, len(c.words))
	for i := range c.words {
		argv[i] = c.word(i, index, values)
	}
	return argv
}

func (c *Command) word(i, index int, values []string) string {
	text := "" // most arguments have one part, which is then not copied
	for _, p := range c.words[i] {
		switch p.placeholder {
		case noPlaceholder:
			text += p.text
		case numberPlaceholder:
			text += strconv.Itoa(c.sweep.Number(index))
		case arrayPlaceholder:
			text += c.sweep.paddedNumber(index)
		default:
			text += values[p.placeholder]
		}
	}
	return text
}

// Task returns the number, arguments and inputs that are specific to the task with the given index, for
// sending to a pilot.
func (c *Command) Task(index int) *sweep.Task {
	t := &sweep.Task{Number: uint64(c.sweep.Number(index))}
	typed := c.sweep.Values(index)
	values, each, hasFile := typed, c.sweep.Each(), false
	if each >= 0 && c.Own != nil {
		word, at := c.Own(typed[each])
		if at != "" {
			t.Inputs = []string{at}
		}
		hasFile = word != ""
		if hasFile {
			values = slices.Clone(typed)
			values[each] = word
		}
	}

	for i, w := range c.words {
		if len(w) == 1 && w[0].placeholder == noPlaceholder {
			continue
		}
		text := c.word(i, index, values)
		switch {
		case c.Path == nil:
		case hasFile && slices.ContainsFunc(w, func(p part) bool { return p.placeholder == placeholder(each) }):
			// An argument such as {}.idx or labels/{} names a file other than the task's --each file, so
			// its path is translated separately.
			if namesTaskFile(w, placeholder(each)) {
				break
			}
			other := c.word(i, index, typed)
			if to := c.Existing(other); to != other {
				text = to
			}
		case mayBePath(text):
			text = c.Path(text)
		default:
			text = c.Existing(text)
		}
		t.Args = append(t.Args, sweep.Arg{At: i, Text: text})
	}
	return t
}

// pathPrefix matches the text before a path in an argument: an option, or a list separator.
var pathPrefix = lazyregexp.New(`([=,@]|^-[A-Za-z]|(^|=)\./)$`)

// namesTaskFile reports whether an argument has the value of --each as a whole path, or as the directory of
// one.
func namesTaskFile(w []part, each placeholder) bool {
	for i, p := range w {
		if p.placeholder != each {
			continue
		}
		begins := i == 0 || w[i-1].placeholder == noPlaceholder && pathPrefix.MatchString(w[i-1].text)
		ends := i == len(w)-1 || strings.IndexAny(w[i+1].text, "/,") == 0
		if begins && ends {
			return true
		}
	}
	return false
}
