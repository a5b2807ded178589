//go:build !linux

package e2e

import (
	"errors"
	"os"
)

// Exchange swaps two files. On this system each is missing for a moment.
func Exchange(a, b string) error {
	return errors.Join(os.Rename(a, a+"~"), os.Rename(b, a), os.Rename(a+"~", b))
}
