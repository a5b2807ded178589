package sshconfig

import (
	"cmp"
	"os"
	"runtime"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// systemDir is the directory of the machine's configuration. On Windows, [windowsPath] translates it.
const systemDir = "/etc/ssh/"

// emulatedDrive matches a drive in the notation of MSYS or Cygwin.
var emulatedDrive = lazyregexp.New(`^(?:/cygdrive)?/([A-Za-z])/`)

// windowsPath translates a path from ssh's configuration to a path of Windows. Windows has two versions of ssh:
// Microsoft's abbreviates the directory programData, and that of Git for Windows prints Unix paths.
func windowsPath(path, programData string) string {
	programData = cmp.Or(programData, `C:\ProgramData`)
	if path == "/dev/null" || strings.EqualFold(path, "NUL") {
		return "NUL"
	}
	if strings.HasPrefix(path, `\.\pipe\`) { // the syntax of the configuration takes the two backslashes of a pipe's name for one
		return `\` + path
	}
	if rest, ok := strings.CutPrefix(path, "__PROGRAMDATA__"); ok {
		return programData + rest
	}
	if rest, ok := strings.CutPrefix(path, systemDir); ok {
		return programData + `\ssh\` + rest
	}
	if m := emulatedDrive.FindStringSubmatch(path); m != nil {
		return strings.ToUpper(m[1]) + `:\` + path[len(m[0]):]
	}
	return path
}

// nativePath returns the path on this machine for a path from ssh's configuration.
func nativePath(path string) string {
	if runtime.GOOS != "windows" {
		return path
	}
	return windowsPath(path, os.Getenv("ProgramData"))
}
