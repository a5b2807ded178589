package workload

import (
	"errors"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ParseMemory parses the value of --memory: a size, or a range such as "2GB..16GB". The upper bound is 0 if
// the value is one size.
func ParseMemory(text string) (low, high int64, err error) {
	parts := strings.Split(text, "..")
	isRange := len(parts) > 1
	if isRange && (len(parts) > 2 || parts[0] == "" || parts[1] == "" || strings.Contains(text, "...")) {
		return 0, 0, hint.Errorf(fmt.Errorf("%q is not a range", text), "write two sizes, such as 2GB..16GB")
	}

	sizes := make([]int64, len(parts))
	for i, part := range parts {
		if sizes[i], err = bytesize.Parse(part); err != nil {
			return 0, 0, err
		}
		if sizes[i] <= 0 {
			return 0, 0, errors.New("the size must be greater than zero")
		}
		if sizes[i] > wire.MaxBytes {
			return 0, 0, fmt.Errorf("%q is too large", part)
		}
	}

	low, high = sizes[0], sizes[len(sizes)-1]
	switch {
	case low > high:
		return 0, 0, hint.Errorf(fmt.Errorf("the range %s is reversed", text), "write %s..%s", parts[1], parts[0])
	case low == high:
		return low, 0, nil
	}
	return low, high, nil
}

// checkMemoryRange returns an error if the job has a range of memory, but cannot repeat tasks.
func checkMemoryRange(j *Job) error {
	switch {
	case j.MaxMemory == 0:
	case j.Memory <= 0 || j.MaxMemory < j.Memory:
		return fmt.Errorf("the range of memory from %d to %d bytes is invalid", j.Memory, j.MaxMemory)
	case j.Sweep == nil:
		return hint.Errorf(errors.New("a range for --memory applies only to a sweep"), "give one size, or add --array 1 to run the command as one task")
	case j.Verify != 0:
		return hint.Errorf(errors.New("--verify cannot check tasks whose memory grows"), "give one size for --memory, or omit --verify")
	}
	return nil
}
