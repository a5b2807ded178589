//go:build !linux

package mountns

import "errors"

// Link fails on this system.
func Link(Bind) (remove func(), err error) {
	return nil, errors.New("linking a job's directory requires Linux")
}

// WriteCover fails on this system.
func (*View) WriteCover([]string) (isComplete bool, err error) {
	return false, errors.New("mounting a job's directory requires Linux")
}
