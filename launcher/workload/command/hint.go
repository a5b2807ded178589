package command

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// moduleName matches the module names that the user can safely copy into a shell command.
var moduleName = lazyregexp.New(`^\w[\w./+@-]*$`)

// MissingProgramHint returns a hint for the user when a site lacks a program. The module argument is the environment
// module that provides the program according to the site, or empty if there is none.
func MissingProgramHint(program, module, site string) string {
	if moduleName.MatchString(module) {
		return fmt.Sprintf("load the module that provides it: add --set '%s.setup=module load %s'; or %s", site, module, format.WithHint(program))
	}
	text := fmt.Sprintf("%s; or load it at the site with --set '%s.setup=module load NAME'", format.WithHint(program), site)
	path, err := exec.LookPath(program)
	if err != nil || isInterpreter(program) || readsDirectory(program) || isSystem(path) || strings.HasPrefix(path, "/usr/") {
		return text
	}
	return fmt.Sprintf("to send the program from this machine, give its path: %s; or %s", shellquote.Readable(path), text)
}
