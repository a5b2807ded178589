package literals

import (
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
func (w fileWrites) appended() (names []string) {
	var replaced []string
	for name, onlyAppends := range w {
		if onlyAppends {
			names = append(names, name)
		} else {
			replaced = append(replaced, name)
		}
	}

	mayBeReplaced := func(name string) bool {
		return slices.ContainsFunc(replaced, func(other string) bool { return matches(name, other) || matches(other, name) })
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, mayBeReplaced)
}

func matches(pattern, name string) bool {
	ok, _ := path.Match(pattern, name) // a malformed pattern matches nothing
	return ok
}

// maxWrites limits the names in a fileWrites, all pairs of which are compared.
const maxWrites = 500

func (w fileWrites) add(file string, appends bool) {
	name := path.Base(file)
	hasKnownStem := strings.Trim(strings.TrimSuffix(name, path.Ext(name)), "*./") != "" // *.txt would match any text file
	onlyAppends, isListed := w[name]
	hasRoom := isListed || len(w) < maxWrites
	if hasKnownStem && len(name) <= maxName && hasRoom {
		w[name] = appends && (onlyAppends || !isListed)
	}
}

// addShell adds the files that a shell script or command line writes.
func (w fileWrites) addShell(script *syntax.File) {
	for node := range syntax.Preorder(script) {
		switch n := node.(type) {
		case *syntax.Redirect:
			appends := n.Op == syntax.AppOut || n.Op == syntax.AppAll
			if appends || n.Op == syntax.RdrOut || n.Op == syntax.RdrAll {
				w.add(patternOf(n.Word.Parts), appends)
			}
		case *syntax.CallExpr:
			w.addCall(n.Args)
		}
	}
}

// addCall adds the arguments of a command that replaces or appends to files.
func (w fileWrites) addCall(words []*syntax.Word) {
	if len(words) == 0 || !slices.Contains([]string{"cp", "mv", "rm", "tee"}, words[0].Lit()) {
		return
	}

	isAppendFlag := func(word *syntax.Word) bool { return word.Lit() == "-a" || word.Lit() == "--append" }
	appends := words[0].Lit() == "tee" && slices.ContainsFunc(words, isAppendFlag)
	for _, word := range words[1:] {
		if file := patternOf(word.Parts); !strings.HasPrefix(file, "-") {
			w.add(file, appends)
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
