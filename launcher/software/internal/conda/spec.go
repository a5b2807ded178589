package conda

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

// splitSpec returns the channel of a spec such as "bioconda::samtools>=1.20", or "" if it has none, and the
// rest of the spec.
func splitSpec(spec string) (channel, rest string) {
	i := strings.LastIndex(spec, "::")
	if i < 0 {
		return "", spec
	}
	return spec[:i], spec[i+2:]
}

var (
	packageName = lazyregexp.New(`^\w[\w.+-]*`)
	twoPackages = lazyregexp.New(`^[^\[]*,\s*([A-Za-z_]|$)|^[\w.+-]+\s+[A-Za-z_]`)
	fileName    = lazyregexp.New(`^[^\[]*/|\.(conda|tar\.bz2|txt|ya?ml)$`)
)

// NameOf returns the name of the package in a spec, such as "numpy" for "conda-forge::numpy>=2".
func NameOf(spec string) string {
	_, rest := splitSpec(spec)
	return strings.ToLower(packageName.FindString(rest))
}

// CheckSpec returns an error if a spec that the user typed is not the description of one package. The conda
// tool checks the version.
//
// It also refuses credentials, because the command line is recorded with the run.
func CheckSpec(spec string) error {
	_, rest := splitSpec(spec)
	switch {
	case tool.Redact(spec) != spec:
		return hint.Errorf(errors.New("the channel contains a password or token, which would be recorded with the run"),
			"add the channel's full URL to ~/.condarc, and write %s", tool.Redact(spec))
	case fileName.MatchString(rest):
		return hint.Errorf(fmt.Errorf("%s is a file, not a conda package", quoted.Path(spec)), "for a list of packages, use --packages FILE")
	case NameOf(spec) == "" || strings.HasPrefix(spec, "-") || strings.ContainsFunc(spec, unicode.IsControl):
		return hint.Errorf(fmt.Errorf("%s is not a conda package", quoted.Path(spec)), "write NAME, NAME=VERSION or CHANNEL::NAME, such as r-base=4.4")
	case twoPackages.MatchString(rest):
		return hint.Errorf(fmt.Errorf("%q is not a single conda package", spec), "give each package separately: --with a --with b, or with = [\"a\", \"b\"] for a site")
	}
	return nil
}
