package tool

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The user is told of a slow answer, which is still used. A timeout ends the whole search.
func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		told := make(chan string, 10)
		w := &Watch{Waiting: func(text string) { told <- text }}
		ask := func(takes time.Duration) error {
			_, err := w.ask("solver", func(timeout time.Duration) (Output, error) {
				<-time.After(min(takes, timeout))
				if takes > timeout {
					return Output{}, ErrTimeout
				}
				return Output{}, nil
			})
			synctest.Wait()
			return err
		}

		if err := ask(time.Second); err != nil || len(told) != 0 {
			t.Errorf("a quick answer: %v, with %d messages", err, len(told))
		}
		if err := ask(9 * time.Minute); err != nil || w.Err() != nil || len(told) != 1 || !strings.Contains(<-told, "solver") {
			t.Errorf("a slow answer: %v, %v; want no error, and one message that names the tool", err, w.Err())
		}
		if err := ask(time.Hour); !errors.Is(err, ErrTimeout) || !errors.Is(w.Err(), ErrTimeout) {
			t.Errorf("no answer: %v, %v; want ErrTimeout", err, w.Err())
		}
		if err := ask(time.Second); !errors.Is(err, ErrTimeout) {
			t.Errorf("after a timeout: %v, want ErrTimeout", err)
		}
	})
}
