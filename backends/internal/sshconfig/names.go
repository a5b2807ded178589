package sshconfig

import (
	"bufio"
	"bytes"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Limits on the files and patterns that Names reads.
const (
	maxFiles = 256
	maxNames = 4096 // patterns of Host lines
)

// Names returns the patterns of the Host lines in a user's configuration and its included files, in order.
// Home is the directory that contains .ssh; empty means the user's home directory. Files that cannot be
// read are skipped.
func Names(home string) []string {
	if home == "" {
		var err error
		if home, err = os.UserHomeDir(); err != nil {
			return nil
		}
	}
	var all []string
	namesOf(filepath.Join(home, ".ssh", "config"), home, make(map[string]bool), &all)
	return all
}

func namesOf(file, home string, seen map[string]bool, all *[]string) {
	file = filepath.Clean(file)
	if seen[file] || len(seen) == maxFiles {
		return
	}
	seen[file] = true

	text, err := readFile(file)
	if err != nil {
		return
	}

	lines := bufio.NewScanner(bytes.NewReader(text))
	for lines.Scan() && len(*all) < maxNames {
		d, _ := parseDirective(lines.Text()) // an invalid line has no arguments
		switch d.keyword {
		case "host":
			*all = append(*all, d.args...)
		case "include":
			for _, pattern := range d.args {
				files, _ := includedFiles(pattern, filepath.Join(home, ".ssh"), home) // an invalid pattern matches no file
				for _, f := range files {
					namesOf(f, home, seen, all)
				}
			}
		}
	}
}

// Named reports whether name matches one of the patterns of Host lines. It ignores patterns that match
// every name.
func Named(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		ok, err := path.Match(strings.ToLower(p), strings.ToLower(name))
		return ok && err == nil && strings.Trim(p, "*") != ""
	})
}
