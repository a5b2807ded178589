// Package usershell writes the commands that a hint asks the user to type on this machine.
//
// The user's shell is a POSIX shell, PowerShell or cmd.exe. The results are for people to read and copy. A command
// that Zorilla executes, or that is meant for a site, is always for a POSIX shell: use [shellquote] for it.
//
// A constant hint may quote an argument with single quotes, which POSIX shells and PowerShell both accept. The
// hints of pilots do so too, because a pilot does not know the user's shell. [Shell.Requote] converts these
// hints for cmd.exe when they are printed.
package usershell

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// A Shell is a family of shells with the same syntax.
type Shell int

// The supported shells.
const (
	POSIX      Shell = iota // sh, bash and zsh, including Git Bash on Windows
	PowerShell              // Windows PowerShell 5.1, and PowerShell 7
	Cmd                     // cmd.exe
)

// Current returns the shell from which this process was probably started.
func Current() Shell { return Detect(runtime.GOOS, os.Getenv) }

// Detect returns the shell that the environment of a process indicates. The variable SHELL takes precedence.
// On Windows it is normally set only by Git Bash and similar shells, and PROMPT is set only by cmd.exe.
func Detect(goos string, getenv func(string) string) Shell {
	program := strings.ToLower(getenv("SHELL"))
	name := strings.TrimSuffix(program[strings.LastIndexAny(program, `/\`)+1:], ".exe")

	switch {
	case name == "pwsh", name == "powershell":
		return PowerShell
	case name == "cmd":
		return Cmd
	case name != "", goos != "windows", getenv("MSYSTEM") != "":
		return POSIX
	case getenv("PROMPT") != "":
		return Cmd
	}
	return PowerShell
}

// Quote is short for Current().Quote.
func Quote(arg string) string { return Current().Quote(arg) }

// Join is short for Current().Join.
func Join(args ...string) string { return Current().Join(args...) }

// Quote returns arg as one argument of a program. It adds quotes only if they are needed.
func (s Shell) Quote(arg string) string {
	switch s {
	case PowerShell:
		return quotePowerShell(arg)
	case Cmd:
		return quoteCmd(arg)
	}
	return shellquote.Readable(arg)
}

// Join quotes each argument, and joins the results with spaces.
func (s Shell) Join(args ...string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = s.Quote(arg)
	}
	return strings.Join(words, " ")
}

// QuotePath is like [Shell.Quote], but a leading "~/" stands for the user's home directory.
func (s Shell) QuotePath(path string) string {
	rest, inHome := strings.CutPrefix(path, "~/")
	if !inHome {
		return s.Quote(path)
	}

	// Only a POSIX shell expands the tilde for a program, and only outside quotes.
	home, err := os.UserHomeDir()
	if s == POSIX || err != nil {
		return "~/" + s.Quote(rest)
	}
	return s.Quote(filepath.Join(home, rest))
}

// SetEnv returns the command that sets an environment variable.
func (s Shell) SetEnv(name, value string) string {
	switch s {
	case PowerShell:
		return "$env:" + name + " = " + powerShellString(value)
	case Cmd:
		return `set "` + name + "=" + value + `"`
	}
	return "export " + name + "=" + s.Quote(value)
}

// UnsetEnv returns the command that removes an environment variable.
func (s Shell) UnsetEnv(name string) string {
	switch s {
	case PowerShell:
		return "$env:" + name + " = $null"
	case Cmd:
		return s.SetEnv(name, "")
	}
	return "unset " + name
}

// WithEnv returns a command line that runs command with an environment variable. Except in a POSIX shell, the
// variable remains set afterwards.
func (s Shell) WithEnv(name, value, command string) string {
	switch s {
	case PowerShell:
		return s.SetEnv(name, value) + "; " + command
	case Cmd:
		return s.And(s.SetEnv(name, value), command)
	}
	return name + "=" + s.Quote(value) + " " + command
}

// PrependPath returns the command that puts an absolute directory at the front of the PATH.
func (s Shell) PrependPath(dir string) string {
	switch s {
	case PowerShell:
		return "$env:PATH = " + powerShellString(dir) + " + [IO.Path]::PathSeparator + $env:PATH"
	case Cmd:
		return s.SetEnv("PATH", dir+";%PATH%")
	}

	// The PATH of Git Bash is separated by colons, so it has /c/bin in place of C:\bin.
	if drive, rest, ok := strings.Cut(dir, `:\`); ok && len(drive) == 1 {
		dir = "/" + strings.ToLower(drive) + "/" + strings.ReplaceAll(rest, `\`, "/")
	}
	return "export PATH=" + shellquote.Word(dir) + `:"$PATH"`
}

// And returns a command line that runs second if first succeeds.
func (s Shell) And(first, second string) string {
	if s == PowerShell { // version 5.1 has no &&
		return first + "; if ($?) { " + second + " }"
	}
	return first + " && " + second
}

// CopyDir returns the command that copies a directory with its contents.
func (s Shell) CopyDir(from, to string) string {
	switch s {
	case PowerShell:
		return "Copy-Item -Recurse -LiteralPath " + s.Join(from, to)
	case Cmd:
		return "robocopy /e " + s.Join(from, to)
	}
	return "cp -a " + s.Join(from, to)
}

// Move returns the command that renames a file or directory.
func (s Shell) Move(from, to string) string {
	switch s {
	case PowerShell:
		return "Move-Item -LiteralPath " + s.Join(from, to)
	case Cmd:
		return "move " + s.Join(from, to)
	}
	return "mv " + s.Join(from, to)
}

// PrintTime returns the command that prints the date and the time in UTC.
func (s Shell) PrintTime() string {
	switch s {
	case PowerShell:
		return "[DateTime]::UtcNow"
	case Cmd:
		return "powershell -c " + PowerShell.PrintTime()
	}
	return "date -u"
}

// Activate returns the command that activates a virtual environment of Python, whose scripts are in dir.
func (s Shell) Activate(dir string) string {
	switch s {
	case PowerShell:
		return "& " + s.Quote(filepath.Join(dir, "Activate.ps1"))
	case Cmd:
		return s.Quote(filepath.Join(dir, "activate.bat"))
	}
	return "source " + s.Quote(filepath.Join(dir, "activate"))
}

// An Installer is the way in which the makers of a tool recommend to install it.
type Installer struct {
	Unix          string // a command for a POSIX shell
	WindowsScript string // the URL of a PowerShell script
}

// Command returns the command that installs the tool on a system. That for Windows works in all of its shells.
func (i Installer) Command(goos string) string {
	if goos == "windows" {
		return `powershell -ExecutionPolicy Bypass -c "irm -useb ` + i.WindowsScript + ` | iex"`
	}
	return i.Unix
}
