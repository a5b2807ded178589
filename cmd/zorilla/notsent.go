package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher"
)

// notSent returns the flags that bring the files which are here, which a failed program had
// named, and which it was not given. Python names a module without its ending.
func notSent(j launcher.Job, text []byte) (flags []string) {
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
			if flag := "--input " + terminal.ShellWords([]string{name}); !slices.Contains(flags, flag) && len(flags) < 5 {
				flags = append(flags, flag)
			}
		}
	}
	return flags
}

// sent reports whether a file of this directory, or a directory it is in, was an input.
func sent(j launcher.Job, name string) bool {
	return slices.ContainsFunc(j.Inputs, func(in launcher.Input) bool {
		rel, err := filepath.Rel(in.Src, name)
		return err == nil && filepath.IsLocal(rel)
	})
}
