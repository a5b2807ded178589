//go:build unix

package disk

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestRetryInUse(t *testing.T) {
	for _, tt := range []struct {
		err      error
		lasts    time.Duration
		want     error
		min, max time.Duration
	}{
		{syscall.EBUSY, time.Second, nil, time.Second, inUseTimeout},
		{syscall.EBUSY, time.Hour, syscall.EBUSY, inUseTimeout, 2 * inUseTimeout},
		{syscall.EIO, time.Hour, syscall.EIO, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := RetryInUse(func() error {
				if time.Since(began) < tt.lasts {
					return tt.err
				}
				return nil
			})
			if took := time.Since(began); !errors.Is(err, tt.want) || took < tt.min || took > tt.max {
				t.Errorf("%v for %v: got %v after %v, want %v", tt.err, tt.lasts, err, took, tt.want)
			}
		})
	}
}
