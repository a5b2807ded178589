package command

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// file determines how to start the local file c.App: directly, or through an interpreter.
func (c *Command) file(info fs.FileInfo) error {
	head, err := beginning(c.path(c.App))
	if err != nil {
		return err
	}
	if first, ok := bytes.CutPrefix(head, []byte("#!")); ok {
		c.Script, c.Reads = c.App, true
		c.look()
		line, _, _ := bytes.Cut(first, []byte("\n"))
		if !c.Mend && !namesOwnInterpreter(string(line)) && (info.Mode()&0o111 != 0 || filepath.Separator == '\\') {
			return nil
		}
		if words := interpreterOf(string(line)); len(words) > 0 {
			c.through(words)
		}
		return nil
	}
	if name := byEnding[filepath.Ext(c.App)]; name != "" && !isProgram(head) {
		if name == "bash" && filepath.Ext(c.App) == ".sh" {
			if _, err := exec.LookPath(name); err != nil {
				name = "sh"
			}
		}
		c.Script, c.Reads = c.App, true
		c.look()
		c.through([]string{name})
		return nil
	}
	// As a shell does, run an executable text file without a "#!" line as a shell script.
	if filepath.Separator == '/' && info.Mode()&0o111 != 0 && len(head) > 0 && !isProgram(head) && !bytes.Contains(head, []byte{0}) {
		c.Script, c.Reads = c.App, true
		c.look()
		c.note("%s does not say in its first line what runs it, such as #!/bin/sh: sh does", c.App)
		c.through([]string{"sh"})
	}
	return nil
}

// namesOwnInterpreter reports whether a script's "#!" line names an interpreter by a path that may differ
// on other machines. The system's shells have the same path everywhere.
func namesOwnInterpreter(line string) bool {
	words := strings.Fields(line)
	return len(words) > 0 && isInterpreter(words[0]) && !(isSystem(words[0]) && strings.HasSuffix(words[0], "sh"))
}

// isData reports whether the file App only has the name of a program on the PATH, and is not a
// program itself. An example is a text file called make.
func (c *Command) isData(info fs.FileInfo) bool {
	name := c.App
	if _, err := exec.LookPath(name); err != nil || info.Mode()&0o111 != 0 || byEnding[filepath.Ext(name)] != "" {
		return false
	}
	head, err := beginning(c.path(name))
	return err == nil && !isProgram(head) && !bytes.HasPrefix(head, []byte("#!"))
}

// through makes the command run c.Script with the given interpreter and interpreter arguments.
func (c *Command) through(words []string) {
	c.Args = append(append(append([]string{}, words[1:]...), c.Script), c.Args...)
	c.App, c.Site = words[0], true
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

// beginning returns the first 512 bytes of a file. Text with a byte order mark is converted to plain
// UTF-8.
func beginning(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s: application cannot be read: %w; chmod +r may help", path, err)
	}
	defer f.Close()
	head := make([]byte, 512)
	n, _ := f.Read(head)
	return format.UTF8(head[:n]), nil
}
