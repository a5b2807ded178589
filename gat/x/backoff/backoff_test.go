package backoff_test

import (
	"context"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

func ExamplePolicy_Next() {
	retry := backoff.Policy{First: time.Second, Max: 5 * time.Second}
	var wait time.Duration
	for range 5 {
		wait = retry.Next(wait)
		fmt.Println(wait)
	}
	// Output:
	// 1s
	// 2s
	// 4s
	// 5s
	// 5s
}

func TestDelay(t *testing.T) {
	doubling := backoff.Policy{First: time.Second, Max: time.Minute}
	for _, c := range []struct {
		policy backoff.Policy
		n      int
		want   time.Duration
	}{
		{doubling, 0, time.Second},
		{doubling, 5, 32 * time.Second},
		{doubling, 6, time.Minute},
		{doubling, math.MaxInt, time.Minute},
		{backoff.Policy{First: time.Second, Max: math.MaxInt64}, 100, math.MaxInt64},
		{backoff.Policy{First: time.Hour, Max: time.Minute}, 0, time.Minute},
		{backoff.Policy{First: 4 * time.Second, Max: time.Minute, Factor: 1.5}, 2, 9 * time.Second},
	} {
		if got := c.policy.Delay(c.n); got != c.want {
			t.Errorf("%+v.Delay(%d) = %v, want %v", c.policy, c.n, got, c.want)
		}
	}
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		if ok := backoff.Sleep(ctx, 2*time.Second); !ok || time.Since(began) != 2*time.Second {
			t.Errorf("first Sleep = %v after %v, want true after 2s", ok, time.Since(began))
		}
		if ok := backoff.Sleep(ctx, time.Hour); ok || time.Since(began) != 3*time.Second {
			t.Errorf("second Sleep = %v after %v, want false after 3s", ok, time.Since(began))
		}
	})
}
