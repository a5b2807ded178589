package packages

import (
	"path/filepath"
	"slices"
	"strings"
)

// uvRun holds the package settings from the flags of "uv run" or "uvx".
type uvRun struct {
	Is        bool     // the command is "uv run" or "uvx"
	Tool      bool     // the command is uvx, which uses a separate environment
	NoProject bool     // the project's packages are not used
	Program   string   // the program that uv runs
	Python    string   // Python version, such as "3.12"
	Select    []string // flags that choose among the project's packages
	Index     []string // flags that select registries and versions
	With      []string // additional requirements, such as those of --with
	WithFiles []string // requirements files of --with-requirements
}

// Flags of uv, grouped by purpose. The flags in uvSwitches take no value.
var (
	uvSwitches = strings.Fields("--all-extras --all-groups --no-dev --only-dev --no-default-groups --all-packages")
	uvSelect   = strings.Fields("--extra --no-extra --group --no-group --only-group --package")
	uvIndex    = strings.Fields("--index --default-index -i --index-url --extra-index-url -f --find-links --index-strategy --prerelease --exclude-newer --resolution")
	uvValued   = slices.Concat(uvSelect, uvIndex, strings.Fields(`-w --with --with-requirements --with-editable --from -p --python --env-file
		--directory --project --config-file --cache-dir --color --link-mode -C --config-setting -P --keyring-provider --allow-insecure-host`))
)

// readUVRun parses uv's flags in a command. It stops at the name of the program, because the later flags
// belong to the program.
func readUVRun(command []string) (u uvRun) {
	name := strings.TrimSuffix(filepath.Base(command[0]), ".exe")
	if name != "uv" && name != "uvx" {
		return u
	}
	u.Is, u.Tool = name == "uvx", name == "uvx"
	from := ""
	for words := command[1:]; len(words) > 0; words = words[1:] {
		word := words[0]
		flag, value, joined := strings.Cut(word, "=")
		if !joined && len(words) > 1 && (slices.Contains(uvValued, flag) || strings.HasPrefix(flag, "--") && strings.HasSuffix(flag, "-package")) {
			value, words = words[1], words[1:]
		}
		switch {
		case !u.Is && word == "tool":
			u.Tool = true
		case !u.Is && word == "run":
			u.Is = true
		case !strings.HasPrefix(word, "-"):
			if !u.Is {
				return uvRun{}
			}
			u.Program = word
			if u.Tool && from == "" {
				from = strings.Replace(strings.TrimSuffix(word, "@latest"), "@", "==", 1)
			}
			if u.Tool {
				u.With = append(u.With, from)
			}
			return u
		case slices.Contains(uvSwitches, flag):
			u.Select = append(u.Select, flag)
		case value == "" && flag != "--no-project": // the value comes from a shell expansion, so it is unknown
		case slices.Contains(uvSelect, flag):
			u.Select = append(u.Select, flag+"="+value)
		case slices.Contains(uvIndex, flag):
			u.Index = append(u.Index, flag, value)
		case flag == "--with" || flag == "-w" || flag == "--with-editable":
			u.With = append(u.With, splitRequirements(value)...)
		case flag == "--with-requirements":
			u.WithFiles = append(u.WithFiles, value)
		case flag == "--from":
			from = value
		case flag == "--python" || flag == "-p":
			u.Python = minorVersion.FindString(value)
		case flag == "--no-project":
			u.NoProject = true
		}
	}
	return u
}

// uvRunOf returns the combined settings of all calls of uv in commands. A call that runs a tool, or
// ignores the project, is used only if there is no other call.
func uvRunOf(commands [][]string) (all uvRun) {
	for _, words := range commands {
		i := slices.IndexFunc(words, func(w string) bool { return strings.HasPrefix(filepath.Base(w), "uv") })
		if i < 0 || i > 0 && !slices.Contains(starters, filepath.Base(words[0])) && words[0] != "exec" {
			continue
		}
		switch u := readUVRun(words[i:]); {
		case !u.Is:
		case !all.Is || all.Tool || all.NoProject:
			all = u
		case !u.Tool:
			all.With, all.WithFiles = append(all.With, u.With...), append(all.WithFiles, u.WithFiles...)
			for _, flag := range u.Select {
				if !slices.Contains(all.Select, flag) {
					all.Select = append(all.Select, flag)
				}
			}
		}
	}
	return all
}

// splitRequirements splits a comma-separated list of requirements. For example, "a[x,y]>=1,<2,b" has two.
func splitRequirements(text string) (list []string) {
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if n := len(list) - 1; n >= 0 && (strings.IndexAny(part, "<>=!~") == 0 || strings.Count(list[n], "[") > strings.Count(list[n], "]")) {
			list[n] += "," + part
		} else {
			list = append(list, part)
		}
	}
	return list
}
