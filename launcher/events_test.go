package launcher

import (
	"slices"
	"testing"
	"testing/synctest"
)

// If a job's events are not read, the buffer drops the oldest and reports their number to the next reader.
func TestEventBufferDropsTheOldest(t *testing.T) {
	for name, tt := range map[string]struct{ events, size, wantKept int }{
		"many events": {maxBufferedEvents + 7, 1, maxBufferedEvents},
		"much output": {20, maxBufferedOutput / 16, 16},
	} {
		t.Run(name, func(t *testing.T) {
			var b eventBuffer
			data := make([]byte, tt.size)
			for i := range tt.events {
				b.add(Event{Data: OutputWritten{Rank: i, Data: data}})
			}
			b.close()
			got := slices.Collect(b.all)
			dropped := tt.events - tt.wantKept
			if len(got) != 1+tt.wantKept || got[0].Data != (EventsDropped{Count: dropped}) {
				t.Fatalf("got %d events, the first a %T; want %d dropped and %d kept", len(got), got[0].Data, dropped, tt.wantKept)
			}
			if first, _ := got[1].Data.(OutputWritten); first.Rank != dropped {
				t.Errorf("the first event after the gap is number %d, want %d", first.Rank, dropped)
			}
		})
	}
}

func TestEventBufferServesEveryReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b eventBuffer
		texts := make(chan string, 2)
		for range cap(texts) {
			go func() {
				text := ""
				for e := range b.all {
					piece, _ := e.Data.(OutputWritten)
					text += string(piece.Data)
				}
				texts <- text
			}()
		}
		reused := make([]byte, 1)
		for _, c := range []byte("abc") {
			reused[0] = c
			b.add(Event{Data: OutputWritten{Data: reused}})
			if c == 'a' {
				synctest.Wait() // the readers are waiting now
			}
		}
		b.close()
		for range cap(texts) {
			if got := <-texts; got != "abc" {
				t.Errorf("a reader got %q, want abc", got)
			}
		}
	})
}
