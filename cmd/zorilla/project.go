package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// takeProject decides what of this machine's files goes along with a command. Dir is what
// --dir says.
func takeProject(j *workload.Job, c *command.Command, script *scriptFile, dir string) error {
	if dir == "none" {
		takeScript(j, c)
		return nil
	}
	p, err := project.New(project.Options{Dir: dir, Script: c.Reads, Command: slices.Clone(c.Args), Own: ownDirs()})
	if err != nil {
		return err
	}
	script.nameFiles(p)
	change := p.Word
	if j.Sweep != nil {
		change = func(word string) string {
			if j.Sweep.HasPlace(word) {
				return word // each task has another one
			}
			return p.Word(word)
		}
		if j.Sweep.Each() < 0 { // the words of the first task say whether the directory goes
			if first, err := command.Read(j.Sweep.Command(j.Record.Command).Words(0)); err == nil {
				first.Paths(func(word string) string {
					if filepath.IsLocal(word) {
						p.Word(word)
					}
					return word
				})
			}
		}
	}
	c.Paths(change)
	j.Args = c.Args
	app := j.App
	if c.Site {
		app = ""
	}
	if err := p.Program(app); err != nil {
		return err
	}
	for i, in := range j.Inputs {
		j.Inputs[i].Dst = p.Input(in.Src, in.Dst)
	}
	j.Project = p
	return nil
}

// unsentVariables returns the variables of environ, as K=V, that a job neither sends nor
// withholds on purpose. It omits those that describe this machine.
func unsentVariables(j *workload.Job, environ []string) []string {
	settled := j.Env
	if j.Script != nil {
		settled = slices.Concat(j.Env, j.Script.Defaults, j.Script.Withheld)
	}
	isSettled := make(map[string]bool)
	for _, kv := range settled {
		name, _, _ := strings.Cut(kv, "=")
		isSettled[name] = true
	}
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(environ))), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return isSettled[name] || jobscript.OfHost(name)
	})
}

// locateProgram returns the words of a command so that its program is found: that may be in the
// directory that --dir names, or differ from task to task.
func locateProgram(j *workload.Job, words []string, dir string) []string {
	if j.Sweep != nil && j.Sweep.HasPlace(words[0]) && !strings.ContainsAny(words[0], " \t\n|;&<>=") {
		return append([]string{"env"}, words...)
	}
	if dir == "" || dir == "none" {
		return words
	}
	for _, file := range []string{words[0], filepath.Join(dir, words[0])} {
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() {
			abs, _ := filepath.Abs(file)
			return append([]string{abs}, words[1:]...)
		}
	}
	return words
}

// takeScript brings a script along that goes without its directory.
func takeScript(j *workload.Job, c *command.Command) {
	i := slices.Index(j.Args, c.Script)
	if !c.Site || c.Script == "" || i < 0 || slices.ContainsFunc(j.Inputs, func(in workload.Input) bool { return in.Src == c.Script }) {
		return
	}
	if !filepath.IsLocal(c.Script) {
		j.Args[i] = filepath.Base(c.Script)
	}
	j.Inputs = append(j.Inputs, workload.Input{Src: c.Script, Dst: filepath.Clean(j.Args[i])})
}

// ownDirs returns where zorilla has its state and its cache.
func ownDirs() (dirs []string) {
	if dir, err := record.StateDir(); err == nil {
		dirs = append(dirs, dir)
	}
	if dir, err := os.UserCacheDir(); err == nil {
		dirs = append(dirs, filepath.Join(dir, "zorilla"))
	}
	return dirs
}

// notSent returns the flags that bring the files which are here, which a failed program had
// named, and which it was not given. Python names a module without its ending.
func notSent(j workload.Job, text []byte) (flags []string) {
	words := bytes.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" \t\r\n\"'`:;,()[]<>=‘’", r) })
	for _, w := range words {
		for _, name := range []string{string(w), string(w) + ".py"} {
			name = filepath.Clean(name)
			if !filepath.IsLocal(name) || name == "." || name == filepath.Clean(j.App) || sent(j, name) {
				continue
			}
			if j.Project == nil {
				if _, err := os.Stat(name); err != nil {
					continue
				}
				if name != filepath.Base(name) {
					name += ":" + filepath.ToSlash(name)
				}
			} else if !j.Project.Stayed(name) {
				continue
			}
			if flag := "--input " + shellquote.Readable(name); !slices.Contains(flags, flag) && len(flags) < 5 {
				flags = append(flags, flag)
			}
		}
	}
	return flags
}

// sent reports whether a file of this directory, or a directory it is in, was an input.
func sent(j workload.Job, name string) bool {
	return slices.ContainsFunc(j.Inputs, func(in workload.Input) bool {
		rel, err := filepath.Rel(in.Src, name)
		return err == nil && filepath.IsLocal(rel)
	})
}
