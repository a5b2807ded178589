package command

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

// moduleName matches the module names that the user can safely copy into a shell command.
var moduleName = lazyregexp.New(`^\w[\w./+@-]*$`)

// MissingProgramHint returns a hint for the user when a site lacks a program. The module argument is the environment
// module that provides the program according to the site, or empty if there is none.
func MissingProgramHint(program, module, site string) string {
	if format.IsJavaBuildTool(program) {
		return format.WithHint(program)
	}
	if moduleName.MatchString(module) {
		return fmt.Sprintf("load the module that provides it: add --set '%s.setup=module load %s'; or %s", site, module, WithHint(program))
	}
	return fmt.Sprintf("%s; or load it at the site with --set '%s.setup=module load NAME'", SendHint(program), site)
}

// SendHint is like [WithHint], but first suggests to send this machine's copy of the program, if that may work. The
// name may come from a site.
func SendHint(program string) string {
	path := SendablePath(program)
	if path == "" {
		return WithHint(program)
	}
	return fmt.Sprintf("to send the program from this machine, add --input %s; or %s", usershell.Quote(path), WithHint(program))
}

// SendablePath returns the path of the named program on this machine's PATH, or "" if no copy of it is likely to work on
// another host. The name may come from a site.
func SendablePath(program string) string {
	isSendable := filepath.Base(program) == program && !IsBoundToHost(program) && !isTool(program)
	if !isSendable || runtime.GOOS == "windows" {
		return ""
	}
	path, err := exec.LookPath(program)
	if err != nil || isInstalled(path) {
		return ""
	}
	return path
}

// WithHint is like [format.WithHint], but suggests the version of Python that this machine has.
func WithHint(program string) string {
	if program == "python" || program == "python3" {
		program = cmp.Or(localPython(), program)
	}
	return format.WithHint(program)
}

// localPython returns the name of this machine's Python with its version, such as "python3.12", or "" if there is
// none.
var localPython = sync.OnceValue(func() string {
	// The root directory has no settings for a version manager, which an untrusted project could supply.
	name, _ := tool.Runner{}.Query(context.Background(), "", "python3", "-I", "-S", "-c", "import sys; print('python%d.%d' % sys.version_info[:2])")
	return name // a failure prints no name
})
