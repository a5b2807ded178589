package command

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

var (
	// prose matches the comments and messages of a script.
	prose = lazyregexp.New(`(?m)(^|\s)#.*|\b(echo|printf)\s[^;&|\n]*`)
	// javaWord matches the name of Java's launcher, also in a variable such as JAVA_HOME. It does not match Main.java or
	// src/main/java/.
	javaWord = lazyregexp.New(`(?m)(^|[^\w.])java($|[^\w./])|\bJAVA`)
	// javaDetail matches the variables and arguments that a script gives to Java.
	javaDetail = lazyregexp.New(`\bJAVA(_[A-Z]|CMD)|\.jar\b|\B-(jar|cp|classpath)\b`)
	// makefileName matches the base name of a makefile.
	makefileName = lazyregexp.New(`(?i)makefile|\.mk$`)
)

// JavaScripts returns those of the scripts and makefiles that start Java: by its name, through a variable, or through
// another program. The paths must have no symbolic links.
func (calls Calls) JavaScripts(scripts []string) []string {
	byScript := calls.ByScript()
	return slices.DeleteFunc(slices.Clone(scripts), func(script string) bool { return !startsJava(script, byScript[script]) })
}

// StartsJava is like [Calls.JavaScripts] for a script that is not part of a command. It reads no other file.
func StartsJava(script string) bool {
	real, err := filepath.EvalSymlinks(script)
	if err != nil {
		return false
	}
	c := Literal(filepath.Dir(real), []string{real}, false)
	c.MayRead = func(file string) bool { return file == real }
	return len(c.Calls().JavaScripts([]string{real})) > 0
}

// ByScript returns the calls of each script and makefile, by its path without symbolic links.
func (calls Calls) ByScript() map[string]Calls {
	real := make(map[string]string)
	groups := make(map[string]Calls)
	for _, call := range calls {
		if call.Script == "" {
			continue
		}
		if _, ok := real[call.Script]; !ok {
			real[call.Script], _ = filepath.EvalSymlinks(call.Script) // the script has just been read
		}
		groups[real[call.Script]] = append(groups[real[call.Script]], call)
	}
	return groups
}

// startsJava reports whether a script with the given calls starts Java.
func startsJava(script string, calls Calls) bool {
	if slices.ContainsFunc(calls, func(c Call) bool { return c.Java() != nil }) {
		return true
	}

	text := ScriptText(script)
	if !strings.Contains(text, "java") && !strings.Contains(text, "JAVA") { // the patterns are slow for a large script
		return false
	}
	code := prose.ReplaceAllString(text, "")
	if !javaWord.MatchString(code) {
		return false
	}
	if slices.Contains(calls.Programs(), "") { // the shell computes a program
		return true
	}
	if makefileName.MatchString(filepath.Base(script)) { // the command does not reach its other rules
		code = calls.Text()
	}
	return javaDetail.MatchString(code)
}

// Java returns the words of the java command that the call runs, or nil if it runs none.
func (c *Call) Java() []string {
	return c.Command(func(name string) bool { return name == "java" })
}
