package stamp

import (
	"errors"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ErrEscapes is the error for a file that violates its scope.
var ErrEscapes = errors.New("a symbolic link leads out of the directory")

// Resolve returns the path of a site's file without symbolic links, and whether that is below the scope's directory. It
// returns [ErrEscapes] if a confined file is not. Pilots and hubs must use only the result, because a link can change.
func Resolve(name string, scope wire.SiteScope) (real string, isBelow bool, err error) {
	real, err = filepath.EvalSymlinks(name)
	if err != nil {
		return "", false, err
	}

	if dir, err := filepath.EvalSymlinks(scope.Dir); err == nil {
		rel, err := filepath.Rel(dir, real)
		isBelow = err == nil && filepath.IsLocal(rel)
	}
	if scope.Confined && !isBelow {
		return "", false, ErrEscapes
	}
	return real, isBelow, nil
}
