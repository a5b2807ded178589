// Package pixi implements the sources for pixi workspaces, and for pixi itself.
//
// It determines which environments of a workspace a command needs. It does not run tasks or activate
// environments: workers use the real pixi for that.
package pixi

import (
	"path/filepath"
	"slices"
	"strings"
)

// Unknown stands for an argument whose value is known only in a worker, because it contains a shell
// expansion or a task's placeholder.
const Unknown = "?"

// A Call is a pixi command that uses an environment.
type Call struct {
	Possible    bool   // the call may not run, for example because it is in a branch
	Exec        bool   // the command is "pixi exec", which uses no workspace
	Manifest    string // value of --manifest-path; may be [Unknown]
	Workspace   string // value of --workspace, which is a name in the user's registry of workspaces
	Environment string // value of --environment; may be [Unknown]
	Frozen      bool   // the lock file is used even if it is out of date
	Locked      bool   // a lock file that is out of date is an error
	NoInstall   bool   // the environment is used as it is
	SkipDeps    bool   // the task's dependencies are not run
	Executable  bool   // Program is not a task, even if a task has that name
	// Program is the task or program to run, and may be [Unknown]. It is empty for a command that only
	// installs or activates the environment.
	Program string
	Specs   []string // packages that "pixi exec" installs
}

var (
	// subcommands are the subcommands that use an environment, and their aliases.
	subcommands = strings.Fields("run r shell s shell-hook install i exec x")
	// valuedFlags are the flags of those subcommands that take a value.
	valuedFlags = strings.Fields(`-e --environment -m --manifest-path -w --workspace --with -s --spec --shell -c --channel -p --platform
		--color --auth-file --concurrent-downloads --concurrent-solves --pinning-strategy --pypi-keyring-provider --tls-root-certs
		--change-ps1 --config-file --skip --skip-with-deps --only`)
)

// ParseCall parses a simple command. An empty word stands for a shell expansion. The result is false if the
// program is not pixi, or if the subcommand uses no environment.
func ParseCall(command []string) (c Call, ok bool) {
	if len(command) == 0 || strings.TrimSuffix(filepath.Base(command[0]), ".exe") != "pixi" {
		return c, false
	}

	guessSpec := true
	for words := command[1:]; len(words) > 0; words = words[1:] {
		word := words[0]
		if !strings.HasPrefix(word, "-") {
			if ok {
				if fields := strings.Fields(word); len(words) == 1 && len(fields) > 1 && !c.Exec {
					word = fields[0] // pixi splits a single argument into words
				}
				c.Program = known(word)
				break
			}
			if !slices.Contains(subcommands, word) {
				return Call{}, false
			}
			ok = true
			c.Exec = word == "exec" || word == "x"
			continue
		}

		flag, value, joined := strings.Cut(word, "=")
		switch {
		case joined: // the value followed the equals sign
		case len(word) > 2 && slices.Contains(valuedFlags, word[:2]):
			flag = word[:2]
			value = word[2:]
		case len(words) > 1 && slices.Contains(valuedFlags, word):
			words = words[1:]
			value = words[0]
		}

		switch flag {
		case "-e", "--environment":
			c.Environment = known(value)
		case "-m", "--manifest-path":
			c.Manifest = known(value)
		case "--frozen":
			c.Frozen = true
		case "--no-install":
			c.NoInstall = true
		case "--as-is":
			c.Frozen = true
			c.NoInstall = true
		case "--locked":
			c.Locked = true
		case "--skip-deps":
			c.SkipDeps = true
		case "-x", "--executable":
			c.Executable = true
		case "-s", "--spec", "-w", "--with", "--workspace":
			if c.Exec {
				c.Specs = append(c.Specs, value)
				guessSpec = guessSpec && (flag == "-w" || flag == "--with")
			} else if flag == "-w" || flag == "--workspace" {
				c.Workspace = known(value)
			}
		}
	}

	if c.Exec && guessSpec {
		c.Specs = append(c.Specs, c.Program)
	}
	return c, ok
}

// known returns word, or [Unknown] if a worker may replace a part of it.
func known(word string) string {
	if word == "" || strings.ContainsAny(word, "{$") {
		return Unknown
	}
	return word
}

// CallsIn returns the pixi commands among the words of a simple command. The word "pixi" need not come first,
// because a program such as srun or timeout may start it.
func CallsIn(words []string) (calls []Call) {
	for i := range words {
		if c, ok := ParseCall(words[i:]); ok {
			calls = append(calls, c)
		}
	}
	return calls
}

// CallsInText returns the pixi commands in the text of a shell script. It removes quotes, so it also finds
// commands inside strings.
func CallsInText(text string) (calls []Call) {
	text = strings.NewReplacer("\\\n", " ", `"`, "", "'", "", "$(", "$ (").Replace(text)
	for command := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune("\n;&|()<>`", r) }) {
		calls = append(calls, CallsIn(strings.Fields(command))...)
	}
	return calls
}
