package literals

import (
	"maps"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// fileWrites maps the base names of the files that a program opens for writing to whether it only appends to them. A name
// has a * for each part that the program computes.
type fileWrites map[string]bool

// appended returns [Paths].Appended.
func (w fileWrites) appended() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w)), func(name string) bool { return !w[name] })
}

func (w fileWrites) add(file string, appends bool) {
	name := path.Base(file)
	isKnownName := strings.Trim(name, "*./") != ""
	onlyAppends, isListed := w[name]
	if isKnownName && len(name) <= maxName && len(w) < maxNames {
		w[name] = appends && (onlyAppends || !isListed)
	}
}

// addShell adds the redirections of a shell script or command line.
func (w fileWrites) addShell(script *syntax.File) {
	for node := range syntax.Preorder(script) {
		redirect, ok := node.(*syntax.Redirect)
		if !ok {
			continue
		}
		switch redirect.Op {
		case syntax.AppOut, syntax.AppAll:
			w.add(patternOf(redirect.Word.Parts), true)
		case syntax.RdrOut, syntax.RdrAll:
			w.add(patternOf(redirect.Word.Parts), false)
		}
	}
}

var (
	// writeMode matches a mode of fopen(3) that writes.
	writeMode = lazyregexp.New(`^[aw][bt+]{0,2}$`)
	// beforeMode matches the code between a file's name and its mode, as in open("log", "a"), Path("log").open("a") and
	// to_csv("log", mode="a").
	beforeMode = lazyregexp.New(`^""\)?(\s*,\s*(mode\s*=\s*)?|\.open\()$`)
)

// addCode adds the files that a script in another language opens with a mode. The arguments are the results of [splitCode].
func (w fileWrites) addCode(code string, texts []literal) {
	for i := 1; i < len(texts); i++ {
		name := texts[i-1]
		mode := texts[i]
		if writeMode.MatchString(mode.text) && beforeMode.MatchString(code[name.at:mode.at]) {
			w.add(withWildcards(name.text), mode.text[0] == 'a')
		}
	}
}
