package spool_test

import (
	"bytes"
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// writes records each Write.
type writes []string

func (w *writes) Write(p []byte) (int, error) { *w = append(*w, string(p)); return len(p), nil }

func TestLines(t *testing.T) {
	long := strings.Repeat("x", spool.MaxLine)
	tests := []struct {
		name string
		o    spool.LinesOptions
		in   []string
		want []string
	}{
		{"whole lines together", spool.LinesOptions{}, []string{"a\nb\n"}, []string{"a\nb\n"}},
		{"line in several writes", spool.LinesOptions{}, []string{"a", "b", "c\nd"}, []string{"abc\n", "d"}},
		{"prefix", spool.LinesOptions{Prefix: "[3] ", Terminate: true}, []string{"a\n\nb"}, []string{"[3] a\n[3] \n", "[3] b\n"}},
		{"longest", spool.LinesOptions{}, []string{long, "\n"}, []string{long + "\n"}},
		{"too long by one", spool.LinesOptions{}, []string{long + "y\n"}, []string{long + spool.LineBroken + "\n", "y\n"}},
		{"break inside a character", spool.LinesOptions{}, []string{long[1:] + "é\n"}, []string{long[1:] + spool.LineBroken + "\n", "é\n"}},
		{"last state of a progress bar", spool.LinesOptions{Prefix: "[3] ", States: true}, []string{"\r 10%\r 20%", "\r 30%", "\r", " 40%\r\nb\r", "\n"}, []string{"[3]  40%\r\n", "[3] b\r\n"}},
		{"all states of a progress bar", spool.LinesOptions{}, []string{"\r 10%\r 20%\n"}, []string{"\r 10%\r 20%\n"}},
		{"nothing", spool.LinesOptions{Prefix: "p"}, []string{""}, nil},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var w writes
			l := spool.NewLines(&w, tt.o)
			for _, p := range tt.in {
				if n, err := l.Write([]byte(p)); n != len(p) || err != nil {
					t.Fatal(n, err)
				}
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, []string(w)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// Show displays each state of an incomplete line once.
func TestLinesShow(t *testing.T) {
	var w writes
	l := spool.NewLines(&w, spool.LinesOptions{Prefix: "[3] ", Terminate: true, States: true})
	for _, p := range []string{"", "epoch 1: ", ".", "", ". done\n", "\r 10%\r 20%", "\r", "\r 30%", "  \r", "\r   "} {
		if _, err := l.Write([]byte(p)); err != nil {
			t.Fatal(err)
		}
		if err := l.Show(); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	want := []string{"[3] epoch 1:\n", "[3] epoch 1: .\n", "[3] epoch 1: .. done\n", "[3]  20%\n", "[3]  30%\n"}
	if diff := cmp.Diff(want, []string(w)); diff != "" {
		t.Error(diff)
	}
}

type broken struct{}

func (broken) Write([]byte) (int, error) { return 0, errors.New("gone") }

func TestLinesError(t *testing.T) {
	l := spool.NewLines(broken{}, spool.LinesOptions{})
	for range 2 {
		if _, err := l.Write([]byte("a\n")); err == nil {
			t.Error("Write succeeded, want the error of the underlying writer")
		}
	}
}

type counting int64

func (c *counting) Write(p []byte) (int, error) { *c += counting(len(p)); return len(p), nil }

// A line of 2 GiB takes no more memory than one of 64 KiB.
func TestLongLineUsesBoundedMemory(t *testing.T) {
	var n counting
	l := spool.NewLines(&n, spool.LinesOptions{})
	block := bytes.Repeat([]byte{'x'}, 128<<10)
	size := int64(2 << 30)
	if testing.Short() {
		size = 64 << 20
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for written := int64(0); written < size; written += int64(len(block)) {
		l.Write(block)
	}
	l.Close()
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > 4<<20 {
		t.Errorf("allocated %d bytes, want at most 4 MiB", got)
	}
	if marks := (size - 1) / spool.MaxLine; int64(n) != size+marks*int64(len(spool.LineBroken)+1) {
		t.Errorf("wrote %d bytes for a line of %d, want the line plus its continuation marks", n, size)
	}
}
