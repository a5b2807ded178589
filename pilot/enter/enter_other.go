//go:build !linux

package enter

const supported = false

func run([]string) (int, error) { return 0, errUnsupported }
