package workload

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// A program that reads an exported variable usually has a default for it. Without the variable, a worker on another
// machine would therefore succeed with a wrong result.

var (
	// plainValue matches a number or a short word. Such a value is a setting, and neither a path nor a key.
	plainValue = lazyregexp.New(`^([\w.,:+-]{0,20}|[-+]?\d*\.\d+([eE][-+]?\d+)?)$`)

	// ofMachine matches further variables than [jobscript.OfHost]: those of the desktop, the network and installed software,
	// and those that each worker gets from Zorilla.
	ofMachine = lazyregexp.New(`^((?i:(https?|all|no|ftp)_proxy)|(SSL_CERT|DBUS|WSL|WAYLAND|PROCESSOR|PYENV|NVM|MASTER|PET)_\w+|` +
		`\w+_(NUM_THREADS|CA_BUNDLE|CACHE|CACHE_DIR)|(HF|TORCH|R|SPARK|MAVEN|GRADLE_USER|CARGO|RUSTUP)_HOME|GO(PATH|ROOT)|CUDA_PATH|` +
		`EDITOR|VISUAL|PAGER|BROWSER|COLUMNS|LINES|COLORTERM|TERM_\w+|TMUX\w*|LS_COLORS|LANGUAGE|TZ|OSTYPE|MACHTYPE|E?UID|` +
		`SCRATCH|WORK|(LOCAL_)?RANK|WORLD_SIZE)$`)
)

// sendReadVariables gives the job the exported variables that its program reads, if their values are plain settings. It
// refuses the job if the program reads any other, because only the user knows whether the sites may have that.
func (r *resolver) sendReadVariables() error {
	j := r.job
	inheritsAll := !r.target.Remote || r.target.SameLogin
	hasOwnRules := r.script != nil || r.spec.Pool != nil || r.hasImage()
	mayChoose := !j.Untrusted && !r.spec.Foreign && !r.spec.WantsGuests() // a stranger's code must not select any
	if inheritsAll || hasOwnRules || !mayChoose {
		return nil
	}

	var undecided []string
	for _, kv := range r.unsentVariables(r.windows.environ()) {
		name, value, _ := strings.Cut(kv, "=")
		_, isRead := r.readVariables[name]
		switch {
		case !isRead: // no worker needs it
		case plainValue.MatchString(value) && !jobscript.IsSecret(name, value):
			j.ReadEnv = append(j.ReadEnv, kv)
		default:
			undecided = append(undecided, name)
		}
	}
	if len(undecided) > 0 {
		return r.refuseVariables(undecided)
	}

	if names := variableNames(j.ReadEnv); len(names) > 0 {
		j.Env = slices.Concat(j.ReadEnv, j.Env)
		text := fmt.Sprintf("sending the %s %s, which the program reads", format.Plural(len(names), "variable"), strings.Join(names, ", "))
		j.Remarks = append(j.Remarks, text)
	}
	return nil
}

// isInSetup reports whether the setup of some site names a variable.
func (r *resolver) isInSetup(name string) bool {
	isSeparator := func(c rune) bool { return !variableName.MatchString("_" + string(c)) }
	return slices.ContainsFunc(r.target.Setup, func(line string) bool {
		return slices.Contains(strings.FieldsFunc(line, isSeparator), name)
	})
}

// maxRefusedVariables limits the names in the text of a refusal. Its hints have all of them.
const maxRefusedVariables = 5

func (r *resolver) refuseVariables(names []string) error {
	reader := "the program"
	if source := r.readVariables[names[0]]; len(names) == 1 && source != "" {
		reader = project.Shown(r.startDir(), source)
	}

	err := fmt.Errorf("%s reads the exported %s %s, and a value that may be a path or a secret is not sent unless you ask for that",
		reader, format.Plural(len(names), "variable"), shortlist.Of(names, maxRefusedVariables))
	err = hint.Errorf(err, "if the sites may have your value, add --env %s", strings.Join(names, " --env "))
	return hint.Errorf(err, `to use a site's own value or none, add the line "export %s" to the site's setup`, strings.Join(names, " "))
}
