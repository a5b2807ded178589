package command

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/staging"
)

// inspectFile determines how to start the local file c.App: directly, or through an interpreter.
func (c *Command) inspectFile(info fs.FileInfo) error {
	head, err := readHead(c.path(c.App))
	if err != nil {
		return err
	}

	if first, ok := bytes.CutPrefix(head, []byte("#!")); ok {
		c.Script = c.App
		line, _, _ := bytes.Cut(textfile.UnixLines(first), []byte("\n"))
		data := readScript(c.path(c.App))
		runsAsItIs := staging.ModeOf(c.path(c.App), info)&0o111 != 0 && bytes.Equal(data, FixEncoding(data))
		if runsAsItIs && !usesSiteInterpreter(string(line)) {
			return nil
		}
		if words := interpreterOf(string(line)); len(words) > 0 {
			if path := strings.Fields(string(line))[0]; c.inImage && strings.HasPrefix(path, "/") && filepath.Base(path) == words[0] {
				words[0] = path
			}
			c.useInterpreter(words)
		}
		return nil
	}

	if name := interpreterByExtension[filepath.Ext(c.App)]; name != "" && !isProgram(head) {
		if name == "bash" && filepath.Ext(c.App) == ".sh" {
			if _, err := exec.LookPath(name); err != nil {
				name = "sh"
			}
		}
		c.Script = c.App
		c.useInterpreter([]string{name})
		return nil
	}

	// As a shell does, run an executable text file without a "#!" line as a shell script.
	// On Windows, the user cannot mark it as executable, so a name without an extension is enough.
	executable := info.Mode()&0o111 != 0 || (!staging.HasModes && filepath.Ext(c.App) == "")
	isText := len(head) > 0 && !isProgram(head) && !bytes.Contains(head, []byte{0})
	if executable && isText {
		c.Script = c.App
		c.warn("%s has no #! line, such as #!/bin/sh, so it is run with sh", c.App)
		c.useInterpreter([]string{"sh"})
	}
	return nil
}

// plainEnvLine matches a "#!" line in which env only looks up a program on the PATH. It has no other options than -S,
// and no assignments, quotes, variables or comments.
var plainEnvLine = lazyregexp.New(`^\s*\S*/env\s+(-S\s+)?\w[\w.+-]*(\s[^'"\\$#]*)?$`)

// usesSiteInterpreter reports whether the text after the "#!" of a script names a program that each site finds on its
// PATH. The script then runs as if the user had typed that program, so a site that lacks it is skipped. The system's sh
// and bash are left to the kernel, because they have the same path everywhere.
func usesSiteInterpreter(line string) bool {
	words := interpreterOf(line)
	if len(words) == 0 {
		return false
	}
	path := strings.Fields(line)[0]
	isEnv := filepath.Base(path) == "env"

	switch {
	case words[0] == "sh" || words[0] == "bash":
		return !isEnv && !isSystem(path)
	case isEnv:
		return plainEnvLine.MatchString(line)
	}
	return IsInterpreter(path) || isSystem(path)
}

// isData reports whether the file App only has the name of a program on the PATH, and is not a
// program itself. An example is a text file called make.
func (c *Command) isData(info fs.FileInfo) bool {
	name := c.App
	if _, err := exec.LookPath(name); err != nil || info.Mode()&0o111 != 0 || interpreterByExtension[filepath.Ext(name)] != "" {
		return false
	}
	head, err := readHead(c.path(name))
	return err == nil && !isProgram(head) && !bytes.HasPrefix(head, []byte("#!"))
}

// useInterpreter makes the command run c.Script with the given interpreter and interpreter arguments.
func (c *Command) useInterpreter(words []string) {
	c.Args = append(append(append([]string{}, words[1:]...), c.Script), c.Args...)
	c.App = words[0]
	c.Site = true
	c.hasInterpreter = true
}

// interpreterOf parses the text after the "#!" of a script. It returns the interpreter's base name
// followed by its arguments, without a leading env.
func interpreterOf(line string) []string {
	words := strings.Fields(line)
	if len(words) > 1 && filepath.Base(words[0]) == "env" {
		words = words[1:]
		if words[0] == "-S" {
			words = words[1:]
		}
	}
	if len(words) > 0 {
		words[0] = filepath.Base(words[0])
	}
	return words
}

// isProgram reports whether head starts with the magic number of an executable binary or a zip archive.
func isProgram(head []byte) bool {
	for _, magic := range []string{"\x7fELF", "PK\x03\x04", "MZ", "\xca\xfe\xba\xbe", "\xcf\xfa\xed\xfe", "\xce\xfa\xed\xfe"} {
		if bytes.HasPrefix(head, []byte(magic)) {
			return true
		}
	}
	return false
}

// readHead returns the first 512 bytes of a file. Text with a byte order mark is converted to plain
// UTF-8.
func readHead(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, hint.Errorf(fmt.Errorf("cannot read the program: %w", err), "run chmod +r %s", usershell.Quote(path))
	}
	defer f.Close()
	head := make([]byte, 512)
	n, _ := f.Read(head)
	return textfile.Decode(head[:n]), nil
}
