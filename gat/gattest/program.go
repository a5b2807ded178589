package gattest

import (
	"os"
	"syscall"
)

// WriteProgram is [os.WriteFile] for a file that the test will execute. It blocks other tests from
// starting processes during the write. Otherwise a child could briefly inherit the open file, and
// executing it would fail with "text file busy".
func WriteProgram(path string, data []byte, mode os.FileMode) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, data, mode)
}
