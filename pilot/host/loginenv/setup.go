package loginenv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// SetupTimeout is the timeout for all setup lines of a site together. A pilot joins the session only
// after they have run.
const SetupTimeout = 10 * time.Minute

// SetupRuns is a sh command that succeeds while setup lines are running on the host. It needs /proc.
const SetupRuns = `grep -qs 'gat_mar[k]=' /proc/[0-9]*/cmdline`

// The shell snippets modules and conda define the shell functions module and conda, which startup files
// create for interactive use and do not export. The snippets run before setup lines that use those
// functions.
const (
	modules = `command -v module >/dev/null 2>&1 || for gat_f in ${MODULESHOME:+"$MODULESHOME/init/sh"} /etc/profile.d/lmod.sh /etc/profile.d/z00_lmod.sh ` +
		`/etc/profile.d/modules.sh /usr/share/lmod/lmod/init/sh /usr/share/Modules/init/sh /usr/share/modules/init/sh; do ` +
		`[ -r "$gat_f" ] && . "$gat_f" >/dev/null 2>&1 && command -v module >/dev/null 2>&1 && break; done; `
	conda = `for gat_f in ${CONDA_EXE:+"${CONDA_EXE%/bin/*}"} "$HOME/miniconda3" "$HOME/miniforge3" "$HOME/mambaforge" "$HOME/anaconda3" /opt/conda; do ` +
		`[ -r "$gat_f/etc/profile.d/conda.sh" ] && . "$gat_f/etc/profile.d/conda.sh" && break; done; `
)

// Functions is a line for bash that defines module, conda and mamba as a login does, where the host has them.
const Functions = modules + `declare -F conda >/dev/null || ` + conda +
	`[ -x "$MAMBA_EXE" ] && ! declare -F "${MAMBA_EXE##*/}" >/dev/null && eval "$("$MAMBA_EXE" shell hook --shell bash)"`

// WithFunctions returns a command line for bash that starts with [Functions] if it mentions one of them. Other lines
// are unchanged, because the definitions take time.
func WithFunctions(line string) string {
	isSeparator := func(r rune) bool { return strings.ContainsRune(" \t\n;&|(`", r) }
	for word := range strings.FieldsFuncSeq(line, isSeparator) {
		switch word {
		case "module", "ml", "conda", "mamba", "micromamba":
			return Functions + "; " + line
		}
	}
	return line
}

// Traps for the bash that runs the setup lines. Neither acts inside a function or a sourced file.
const (
	// stopAtError reports the number of a line that fails, and exits.
	stopAtError = `trap 'gat_s=$?; [ -n "${BASH_SOURCE-}" ] || { echo "$gat_mark-$LINENO" >&9; exit "$gat_s"; }' ERR`
	// markLines prints the marker before the output of each line.
	markLines = `trap '{ [ "$LINENO" = "${gat_l-}" ] || { gat_l=$LINENO; printf %s "$gat_mark"; }; } 2>/dev/null' DEBUG`
)

// A setupError describes a setup line that has failed. It lacks the text of the line, which may have a secret.
type setupError struct {
	Number int    // line number, from 1; 0 means unknown
	Status int    // exit status
	Stderr string // first and last lines of its output
}

func (e *setupError) Error() string {
	subject := "a setup line"
	if e.Number > 0 {
		subject = fmt.Sprintf("setup line %d", e.Number)
	}
	text := fmt.Sprintf("%s failed with status %d", subject, e.Status)
	if e.Stderr != "" {
		text += ": " + e.Stderr
	}
	return text
}

// Setup runs lines in the environment env and returns the resulting environment, with the limits that
// the lines have changed. It uses bash if available, because the lines that users copy, such as source,
// conda activate and module load, are written for bash. Otherwise it uses sh.
//
// Setup stops at the first line that fails. The lines get no input, and their output is used only to
// explain a failure. They run in the home directory, unless this process was started from the user's terminal.
func (s *Shells) Setup(ctx context.Context, env, lines []string) (State, error) {
	ctx, cancel := context.WithTimeout(ctx, SetupTimeout)
	defer cancel()

	shell := "/bin/sh"
	onError := "set -e"
	for _, dir := range append(strings.Split(lookup(env, "PATH"), ":"), "/bin", "/usr/bin", "/usr/local/bin") {
		if bash, err := exec.LookPath(strings.TrimSuffix(dir, "/") + "/bash"); err == nil && strings.HasPrefix(dir, "/") {
			shell = bash
			onError = stopAtError + "; " + markLines
			break
		}
	}

	a := newCapture()
	stderr := newCapture()
	const before = 1 // number of script lines before the user's lines
	all := strings.Join(lines, "\n")
	text := "/usr/bin/env cat " + limitsFile + " 2>/dev/null; exec 9>&1 >&2; "
	if strings.Contains(all, "module") || strings.HasPrefix(all, "ml ") || strings.Contains(all, "\nml ") {
		text += modules
	}
	if strings.Contains(all, "conda") {
		text += conda
	}
	text += onError + "\n" + all + "\n" +
		"set +e; trap - 0; echo " + a.start + " >&9; " + printEnvCommand() + " >&9; echo " + a.end + " >&9\n"

	// Other users can read the arguments of the shell, but not its environment.
	cmd := exec.Command(shell, "-c", "gat_mark="+a.start+`; eval "unset gat_setup; $gat_setup"`)
	cmd.Env = append(slices.Clip(env), "gat_setup="+text)
	if !FromTerminal() {
		cmd.Dir = homeOrRoot(env)
	}
	cmd.Stdout = a
	cmd.Stderr = stderr
	err := s.run(ctx, cmd, a)

	if list := a.environment(); list != nil {
		head, _, _ := strings.Cut(a.output(), a.start)
		initial := parseLimits(head)
		changed := a.limits()
		maps.DeleteFunc(changed, func(resource int, l Limit) bool { return l == initial[resource] })
		return State{Env: withoutTransient(list, list), Limits: changed}, nil
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return State{}, fmt.Errorf("the setup lines did not finish within %v", SetupTimeout)
	}

	failed := &setupError{}
	if e, ok := errors.AsType[*exec.ExitError](err); ok {
		failed.Status = e.ExitCode()
	} else if err != nil {
		return State{}, fmt.Errorf("run the setup lines: %w", err)
	}

	number, message := summarize(strings.Split(stderr.output(), a.start))
	if _, line, ok := strings.Cut(a.output(), a.start+"-"); ok {
		number, _ = strconv.Atoi(strings.TrimSpace(line))
	}
	failed.Stderr = message
	number -= before
	if len(lines) == 1 {
		number = 1
	}
	if number >= 1 && number <= len(lines) {
		failed.Number = number
	}
	return State{}, failed
}

// parseShellError splits a shell's own error message, such as "bash: line 3: x: command not found", into the
// line number and the rest. It avoids package regexp, which would add 250 KiB to the pilot.
func parseShellError(text string) (number int, rest string) {
	before, rest, ok := strings.Cut(text, "sh: ")
	if !ok || strings.Contains(before, " ") {
		return 0, text
	}
	digits, rest, ok := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(rest, "eval: "), "line "), ": ")
	number, _ = strconv.Atoi(digits)
	if !ok || number <= 0 {
		return 0, text
	}
	return number, rest
}

// summarize returns the first and last lines of the last section of output that is not blank. Lmod prints the
// cause of a failure first, and Python prints it last. The number is the script's line, if the shell reported one.
func summarize(sections []string) (number int, message string) {
	const first, last, maxLine = 3, 2, 160 // the message must fit in [wire.MaxReason]

	var lines []string
	for _, section := range slices.Backward(sections) {
		for line := range strings.Lines(section) {
			n, line := parseShellError(strings.TrimSpace(line))
			number = cmp.Or(n, number)
			isQuotation := n > 0 && strings.HasPrefix(line, "`") // after a syntax error, bash prints the whole line
			if line != "" && !isQuotation {
				lines = append(lines, wire.Clip(line, maxLine))
			}
		}
		if len(lines) > 0 {
			break
		}
	}

	if len(lines) > first+last {
		lines = slices.Replace(lines, first, len(lines)-last, "...")
	}
	return number, strings.Join(lines, "; ")
}
