// Package wincmd has the rules for starting a program on Windows. It only handles text, so it is tested on every
// system.
//
// A Windows program gets its arguments as one line. Most programs split that line by the rules of the C library, for
// which package os quotes. But cmd.exe has other rules, and it also runs every batch file.
package wincmd

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// extensions lists the files that Windows can start directly, in its default order.
var extensions = []string{".com", ".exe", ".bat", ".cmd"}

func extension(name string) string { return strings.ToLower(path.Ext(name)) }

// IsBatch reports whether a file name is that of a batch file.
func IsBatch(name string) bool { return extension(name) == ".bat" || extension(name) == ".cmd" }

// FileNames returns the names of the files that a command may refer to, in order of preference. The argument pathExt
// is the value of PATHEXT.
func FileNames(command, pathExt string) (names []string) {
	if slices.Contains(extensions, extension(command)) {
		return []string{command}
	}
	for ext := range strings.SplitSeq(cmp.Or(strings.ToLower(pathExt), strings.Join(extensions, ";")), ";") {
		if slices.Contains(extensions, ext) {
			names = append(names, command+ext)
		}
	}
	return names
}

// Line returns the program and the command line that run file with args. The line is empty if the usual quoting is
// correct. The argument shell is the path of cmd.exe.
//
// The LINE of "cmd /c LINE" is passed on unchanged. The arguments of a batch file are never run as commands.
func Line(file string, args []string, shell string) (program, line string, err error) {
	file = strings.ReplaceAll(file, "/", `\`)
	last := len(args) - 1
	isShell := strings.HasSuffix(strings.ToLower(file), `\cmd.exe`)

	switch {
	case isShell && last > 0 && strings.EqualFold(args[last-1], "/c"):
		words := slices.Concat([]string{`"` + file + `"`, "/s"}, args[:last], []string{`"` + args[last] + `"`})
		return file, strings.Join(words, " "), nil
	case !IsBatch(file):
		return file, "", nil
	}

	var words []string
	for _, word := range append([]string{file}, args...) {
		if strings.ContainsAny(word, "\"%\r\n") {
			err := fmt.Errorf("cannot pass %q to a batch file, because cmd.exe would interpret its quotes, percent signs or line breaks", word)
			return "", "", hint.Errorf(err, "run the program itself, or pass the value in a file")
		}
		if word == "" || strings.ContainsAny(word, " \t&|<>^(),;=") {
			word = `"` + word + `"`
		}
		words = append(words, word)
	}

	shell = cmp.Or(shell, `C:\Windows\System32\cmd.exe`)
	return shell, `"` + shell + `" /d /v:off /s /c "` + strings.Join(words, " ") + `"`, nil
}

// WithPATH returns env with the name PATH in upper case. Windows ignores the case of names, and writes Path.
func WithPATH(env []string) []string {
	env = slices.Clone(env)
	for i, kv := range env {
		if name, value, _ := strings.Cut(kv, "="); strings.EqualFold(name, "PATH") {
			env[i] = "PATH=" + value
		}
	}
	return env
}
