package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// IsJarName reports whether a path has the extension of a jar.
func IsJarName(path string) bool { return strings.EqualFold(filepath.Ext(path), ".jar") }

// JarsIn returns the paths of the jars in a directory, which the entry DIR/* of a class path means.
func JarsIn(dir string) (jars []string) {
	entries, _ := os.ReadDir(dir) // java skips an unreadable directory too
	for _, e := range entries {
		if IsJarName(e.Name()) {
			jars = append(jars, filepath.Join(dir, e.Name()))
		}
	}
	return jars
}

// ApplicationJars returns the jars in APP/lib, if file is a script APP/bin/NAME. Gradle's installDist and other packaging
// tools write that layout. The result is nil for any other file.
func ApplicationJars(file string) []string {
	if filepath.Base(filepath.Dir(file)) != "bin" {
		return nil
	}
	jars := JarsIn(filepath.Join(file, "..", "..", "lib"))
	if jars == nil || ScriptText(file) == "" {
		return nil
	}
	return jars
}

// The options of java and javac whose value is the next argument.
var (
	javaPathOptions = strings.Fields("-cp -classpath --class-path -p --module-path --upgrade-module-path --patch-module -sourcepath -processorpath")
	javaOtherValues = strings.Fields("--add-modules --limit-modules --add-reads --add-exports --add-opens --enable-native-access --source -d")
)

// JavaArgs returns the arguments of the java or javac that the call runs, with each argument file (@FILE) replaced by its
// content. It also returns the local paths of those files. Both results are nil for any other call. MayRead is as in
// [Command].
func (c *Call) JavaArgs(mayRead func(string) bool) (args, files []string) {
	words := c.Command(func(name string) bool { return name == "java" || name == "javac" })
	if words == nil {
		return nil, nil
	}

	for _, word := range words[1:] {
		name, isFile := strings.CutPrefix(word, "@")
		if !isFile || (programName(words[0]) == "java" && namesProgram(args)) {
			args = append(args, word)
			continue
		}
		if file := c.File(name); file != "" && (mayRead == nil || mayRead(file)) {
			files = append(files, file)
			MapArgFile(file, func(arg string) string {
				args = append(args, arg)
				return arg
			})
		}
	}
	return args, files
}

// namesProgram reports whether the arguments of java include its class, jar or module. Any further argument belongs to
// that program.
func namesProgram(args []string) bool {
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case slices.Contains(javaPathOptions, arg), slices.Contains(javaOtherValues, arg):
			i++
		case arg != "" && !strings.HasPrefix(arg, "-"), strings.HasPrefix(arg, "--module="):
			return true
		}
	}
	return false
}

// The syntax of an argument file, from the manual of java.
const argFileQuoted = `"(?:\\\r?\n|\\.|[^"\\\n])*"?|'(?:\\\r?\n|\\.|[^'\\\n])*'?`

var (
	argFileToken  = lazyregexp.New(`#.*|(?:` + argFileQuoted + `|[^\s"'#])+`)
	argFileQuotes = lazyregexp.New(argFileQuoted)
	argFileEscape = lazyregexp.New(`\\(?:\r?\n\s*|.)`)
)

// maxArgFile is the size in bytes of the largest argument file that is read.
const maxArgFile = 4 << 20

// MapArgFile calls change for each argument in one of Java's argument files. It returns the file's text with the results
// in place of the arguments, or nil if no argument has changed.
func MapArgFile(file string, change func(arg string) string) []byte {
	if info, err := os.Stat(file); err != nil || info.Size() > maxArgFile {
		return nil
	}
	data, _ := os.ReadFile(file) // java reports an unreadable file

	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)
	text := argFileToken.ReplaceAllStringFunc(string(data), func(token string) string {
		if token[0] == '#' {
			return token
		}
		arg := argFileQuotes.ReplaceAllStringFunc(token, unquoteArg)
		if to := change(arg); to != arg {
			return `"` + quote.Replace(to) + `"`
		}
		return token
	})

	if text == string(data) {
		return nil
	}
	return []byte(text)
}

// unquoteArg returns the value of a quoted string in an argument file.
func unquoteArg(quoted string) string {
	return argFileEscape.ReplaceAllStringFunc(strings.TrimSuffix(quoted[1:], quoted[:1]), func(escape string) string {
		if escape[1] == '\n' || escape[1] == '\r' { // the string continues on the next line
			return ""
		}
		if i := strings.IndexByte("nrtf", escape[1]); i >= 0 {
			return "\n\r\t\f"[i : i+1]
		}
		return escape[1:]
	})
}

// searchPathSetting matches the start of an argument or assignment whose value is a class, module or library path.
var searchPathSetting = lazyregexp.New(`^(?:-Xbootclasspath/[ap]:|(?:--(?:class|module|upgrade-module)-path|-D[\w.]+\.(?:path|dirs)|` +
	`CLASSPATH|(?:DY)?LD_LIBRARY_PATH|PYTHONPATH|PERL5LIB|R_LIBS|NODE_PATH)=)`)

// SearchPaths returns the class, module and library paths that the call is given. MayRead is as in [Command].
func (c *Call) SearchPaths(mayRead func(string) bool) (paths []string) {
	args, _ := c.JavaArgs(mayRead)
	for _, word := range slices.Concat(c.PathSettings, c.Words, args) {
		if key := searchPathSetting.FindString(word); key != "" {
			paths = append(paths, word[len(key):])
		}
	}

	// Other programs, such as the wrappers of Java applications, also have -cp. They have other meanings for -p.
	for _, list := range [][]string{c.Words, args} {
		for i := 1; i < len(list); i++ {
			if slices.Contains(javaPathOptions, list[i-1]) && (args != nil || list[i-1] != "-p") {
				paths = append(paths, list[i])
			}
		}
	}
	return paths
}
