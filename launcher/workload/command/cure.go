package command

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
)

// moduleName matches the module names that the user can safely copy into a shell command.
var moduleName = lazyregexp.New(`^\w[\w./+@-]*$`)

// MissingProgramHint returns a hint for the user when a site lacks a program. The module argument is the environment
// module that provides the program according to the site, or empty if there is none.
func MissingProgramHint(program, module, site string) string {
	if moduleName.MatchString(module) {
		return fmt.Sprintf(`a module has it: write setup = ["module load %s"] under [site.%s]`, module, site)
	}
	text := fmt.Sprintf(`setup = ["module load NAME"] under [site.%s], or another line for its shell, can bring it there`, site)
	path, err := exec.LookPath(program)
	if err != nil || isInterpreter(program) || readsDirectory(program) || isSystem(path) || strings.HasPrefix(path, "/usr/") {
		return text
	}
	return fmt.Sprintf("to take the one of this machine along write %s; or %s", shellquote.Readable(path), text)
}
