package packages

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pytool"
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
	Resolve   []string // other flags that affect the lock file
	Modes     []string // flags that say how the environment is updated, such as --frozen
	Dir       string   // the directory in which uv looks for the project; may be relative
}

// has reports whether the command has one of the flags in uvModes.
func (u uvRun) has(flag string) bool { return slices.Contains(u.Modes, flag) }

// only returns those of the given flags from uvModes that the command has.
func (u uvRun) only(flags ...string) []string {
	return slices.DeleteFunc(flags, func(flag string) bool { return !u.has(flag) })
}

// uvVariable returns the environment variable that has the effect of a flag, such as UV_NO_SYNC for --no-sync.
func uvVariable(flag string) string {
	return "UV_" + strings.ToUpper(strings.ReplaceAll(flag[len("--"):], "-", "_"))
}

// uvCall matches a call of uv in a script, up to the end of its line.
var uvCall = lazyregexp.New(`(?m)(?:^|[;&|]|\bthen|\bdo|\belse)[ \t@]*(?:\w+=\S* +)*(uv +[^;&|\n]*)`)

// readUV returns the settings of the calls of uv in the command and its scripts, including those from environment
// variables.
func (o *Options) readUV() uvRun {
	u := readUVRun(o.Command)
	if !u.Is {
		u = uvRunOf(o.Calls)
	}
	if !u.Is { // the call may be conditional, or in a makefile or a nested script
		var calls [][]string
		for _, m := range uvCall.FindAllStringSubmatch(o.scriptsText(), -1) {
			calls = append(calls, strings.Fields(m[1]))
		}
		u = uvRunOf(calls)
	}
	if !u.Is {
		return u
	}
	isSet := func(flag string) bool {
		name := uvVariable(flag)
		return slices.ContainsFunc([]string{"1", "true"}, func(value string) bool {
			return strings.EqualFold(o.Getenv(name), value) || strings.Contains(o.commandText(), name+"="+value)
		})
	}
	add := func(list *[]string, flags ...string) {
		for _, flag := range flags {
			if isSet(flag) && !slices.Contains(*list, flag) {
				*list = append(*list, flag)
			}
		}
	}
	add(&u.Modes, "--frozen", "--locked", "--no-sync", "--isolated", "--no-editable")
	add(&u.Select, "--no-dev", "--no-default-groups")
	u.NoProject = u.NoProject || isSet("--no-project")
	u.Dir = cmp.Or(u.Dir, o.Getenv("UV_PROJECT"))
	for dir, words := range o.callsWithDirs() {
		if uvRunOf([][]string{words}).Is {
			u.Dir = absolute(dir, u.Dir)
			break
		}
	}
	u.Python = cmp.Or(u.Python, minorVersion.FindString(o.Getenv("UV_PYTHON")))
	return u
}

// Flags of uv, grouped by purpose. The flags in uvSwitches take no value.
var (
	uvSwitches = strings.Fields("--all-extras --all-groups --no-dev --only-dev --no-default-groups --all-packages")
	uvModes    = strings.Fields("--frozen --locked --no-sync --exact --active --isolated --no-editable")
	uvResolve  = strings.Fields("-U --upgrade -P --upgrade-package --no-sources --no-index --offline --no-build-isolation -p --python")
	uvSelect   = strings.Fields("--extra --no-extra --group --no-group --only-group --package")
	uvIndex    = strings.Fields("--index --default-index -i --index-url --extra-index-url -f --find-links --index-strategy --prerelease --exclude-newer --resolution")
	uvValued   = slices.Concat(uvSelect, uvIndex, strings.Fields(`-w --with --with-requirements --with-editable --from -p --python --env-file
		--directory --project --config-file --cache-dir --color --link-mode -C --config-setting -P --upgrade-package --keyring-provider --allow-insecure-host`))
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
		if slices.Contains(uvResolve, flag) && value != "" {
			u.Resolve = append(u.Resolve, flag, value)
		} else if slices.Contains(uvResolve, flag) && !slices.Contains(uvValued, flag) {
			u.Resolve = append(u.Resolve, flag)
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
		case slices.Contains(uvModes, flag):
			u.Modes = append(u.Modes, flag)
		case value == "" && flag != "--no-project": // the value comes from a shell expansion, so it is unknown
		case slices.Contains(uvSelect, flag):
			u.Select = append(u.Select, flag+"="+value)
		case slices.Contains(uvIndex, flag):
			u.Index = append(u.Index, flag, value)
		case flag == "--with" || flag == "-w" || flag == "--with-editable":
			u.With = append(u.With, splitRequirements(value)...)
		case flag == "--with-requirements":
			u.WithFiles = append(u.WithFiles, value)
		case flag == "--directory" || flag == "--project":
			u.Dir = absolute(u.Dir, value)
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
		if i < 0 || i > 0 && !slices.Contains(slices.Concat(starters, pytool.Wrappers), filepath.Base(words[0])) {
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
