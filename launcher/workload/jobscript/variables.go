package jobscript

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Variables describes which of the user's environment variables a script gets.
type Variables struct {
	Set      []string // K=V for the variables that the directives set
	Defaults []string // K=V for the variables that the script reads; used if the site has no value of its own
	NeedFlag []string // names of variables that look like secrets or are too long; only --env sends them
	Withheld []string // the names in NeedFlag, and those that the directives exclude
}

// Choose decides which of the variables that the script reads or exports are sent. The lookup function
// behaves like [os.LookupEnv].
func (s *Script) Choose(read []string, lookup func(string) (string, bool)) (v Variables) {
	var exported []string
	for _, one := range s.Export {
		if name, _, hasValue := strings.Cut(one, "="); !hasValue {
			exported = append(exported, name)
		} else if name != "" {
			v.Set = append(v.Set, one)
		}
	}

	room := wire.MaxDefaults
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(read, exported)))) {
		value, ok := lookup(name)
		kv := name + "=" + value
		switch {
		case !ok || ofHost.MatchString(name): // the variable is not set, or each host has its own value
		case slices.ContainsFunc(v.Set, func(kv string) bool { return strings.HasPrefix(kv, name+"=") }): // a directive has set the variable
		case s.OnlyExport && !slices.Contains(exported, name):
			v.Withheld = append(v.Withheld, name)
		case IsSecret(name, value) || len(kv) > room || !utf8.ValidString(value):
			v.NeedFlag = append(v.NeedFlag, name)
			v.Withheld = append(v.Withheld, name)
		case slices.Contains(exported, name):
			v.Set = append(v.Set, kv)
		default:
			v.Defaults = append(v.Defaults, kv)
			room = room - len(kv)
		}
	}
	return v
}

var (
	// ofHost matches the variables that describe one machine, login or job.
	ofHost = lazyregexp.New(`^(_|HOME|USER|USERNAME|LOGNAME|SHELL|SHLVL|PWD|OLDPWD|HOST|HOSTNAME|TERM|DISPLAY|LANG|MAIL|PS1|TMP|TEMP|TMPDIR|VIRTUAL_ENV|` +
		`(|MAN|INFO|PYTHON|CLASS|C|MODULE|LIBRARY_|PKG_CONFIG_|CMAKE_PREFIX_)PATH|(JAVA_|CUDA_|MODULES)HOME|LOADEDMODULES|NCPUS|NSLOTS|NHOSTS|JOB_ID|` +
		`(LD|DYLD|LC|XDG|SSH|BASH|CONDA|MAMBA|LMOD|SLURMD?|PBS|SGE|LSB|ZORILLA)_.*|.*_VISIBLE_DEVICES)$`)

	secretName = lazyregexp.New(`(?i)SECRET|PASSW|PASSPHRASE|CREDENTIAL|APIKEY|WEBHOOK|AUTHORIZATION|TOKEN(_|$)|` +
		`(PASS|KEY|PSW|PWD)\d*(_|$)|(^|_)(PW|PAT|AUTH|COOKIE|JWT|PIN|OTP|LOGIN)(_|$)`)
	// harmlessWord matches the parts of a name that secretName matches only by chance.
	harmlessWord = lazyregexp.New(`(?i)(^|_)((BY|COM|LOW|HIGH|BAND|FIRST|SECOND|MULTI)PASS|(MON|TUR|HOT|SORT)KEY|OLDPWD|` +
		`MPI_PIN|PIN_(MEMORY|THREADS|CORES|CPUS)|LOGIN_(NODE|HOST|SHELL))(_|$)`)
	// trivialValue matches the values that cannot be passwords, whatever their variable is called. An empty one is not
	// among them, because a script may continue it on the next line.
	trivialValue = lazyregexp.New(`^(\d{1,3}|(?i:true|false|yes|no|on|off))$`)
	secretValue  = lazyregexp.New(`://[^/@\s]*:[^/@\s]*@|PRIVATE KEY|^(hf_|gh[opsu]_|github_pat_|glpat-|sk-|xox[abp]-|AKIA|eyJ)[\w.-]{16}`)
)

// OfHost reports whether an environment variable describes one machine, login or job, so that its local
// value is meaningless at a site.
func OfHost(name string) bool { return ofHost.MatchString(name) }

// IsSecret reports whether an environment variable looks like a password or a token. A short password looks like any
// other word, so the name alone is enough evidence.
func IsSecret(name, value string) bool {
	if trivialValue.MatchString(value) {
		return false
	}
	return secretName.MatchString(harmlessWord.ReplaceAllString(name, "_")) || secretValue.MatchString(value)
}
