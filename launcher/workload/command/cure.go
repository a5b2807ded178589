package command

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
)

// moduleName matches what the user can safely copy into a line for the shell.
var moduleName = lazyregexp.New(`^\w[\w./+@-]*$`)

// Cure says what helps when a site has no program of a name. Module is the one that has it by
// the site's word; empty when there is none.
func Cure(program, module, site string) string {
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
