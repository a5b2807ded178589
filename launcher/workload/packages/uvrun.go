package packages

import (
	"path/filepath"
	"slices"
	"strings"
)

// uvRun is what the flags of "uv run" or "uvx" say of packages.
type uvRun struct {
	Is        bool     // the command is one of them
	Tool      bool     // uvx, which has an environment of its own
	NoProject bool     // the packages of the directory do not count
	Program   string   // what it runs
	Python    string   // such as "3.12"
	Select    []string // flags that choose among the project's packages
	Index     []string // flags that say where packages are found
	With      []string // further requirements
	WithFiles []string // files of such
}

// Flags of uv by what they are for. Those of uvSwitches have no value.
var (
	uvSwitches = strings.Fields("--all-extras --all-groups --no-dev --only-dev --no-default-groups --all-packages")
	uvSelect   = strings.Fields("--extra --no-extra --group --no-group --only-group --package")
	uvIndex    = strings.Fields("--index --default-index -i --index-url --extra-index-url -f --find-links --index-strategy --prerelease --exclude-newer --resolution")
	uvValued   = slices.Concat(uvSelect, uvIndex, strings.Fields(`-w --with --with-requirements --with-editable --from -p --python --env-file
		--directory --project --config-file --cache-dir --color --link-mode -C --config-setting -P --keyring-provider --allow-insecure-host`))
)

// readUVRun reads the flags of uv in a command. Those behind the program's name are the program's.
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
		case value == "" && flag != "--no-project": // a shell puts it in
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

// uvRunOf returns what the uses of uv among some commands need together. One that runs a tool, or
// does without the project, counts only where it is the only one.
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

// splitRequirements cuts "a[x,y]>=1,<2,b" into its two requirements.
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
