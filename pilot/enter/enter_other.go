//go:build !linux

package enter

const supported = false

func run([]string) (int, error) { return 0, errUnsupported }

func (Spec) helperBinary() (string, error) { return "", errUnsupported }

func (Spec) cloneFlags() uintptr { return 0 }
