package format

import "github.com/zorilla-grid/zorilla/gat/x/hint"

// WithHints returns the printed form of a message and its hints.
func WithHints(text string, hints []string) string {
	return hint.Failures{{Text: text, Hints: hints}}.String()
}

// Flattened returns err as one failure, with each run of white space in its text and hints replaced by one
// space. The failure has the code of err's first part. It returns nil if err is nil.
func Flattened(err error) hint.Failures {
	failures := hint.Of(err)
	if len(failures) == 0 {
		return nil
	}

	flat := hint.Failures{{Code: failures[0].Code, Text: Flat(failures.Text())}}
	for _, h := range failures.Hints() {
		flat = flat.WithHint(Flat(h))
	}
	return flat
}

// OneLine returns the printed form of [Flattened]: the message on one line, and each hint on a line of its own.
func OneLine(err error) string { return Flattened(err).String() }

// MaxHintBytes limits the hints of one message together. A hint that lists the files to send can have thousands.
const MaxHintBytes = 16 << 10

// ShortenedFailures truncates the texts of failures to n bytes in all, and omits the failures for which there is no room.
// Their hints do not count, and are never truncated, because the user pastes them. A hint that exceeds MaxHintBytes
// is omitted.
func ShortenedFailures(failures hint.Failures, n int) hint.Failures {
	var short hint.Failures
	hintRoom := MaxHintBytes
	for _, f := range failures {
		n -= len(hint.SiteLabel(f.Site))
		if n < min(len(f.Text), len("...")) {
			break
		}
		text := Shortened(f.Text, n)
		n -= len(text) + len("\n")

		short = append(short, hint.Failure{Site: f.Site, Code: f.Code, Text: text})
		for _, h := range f.Hints {
			if size := len(hint.Add("", h)); size <= hintRoom {
				hintRoom -= size
				short = short.WithHint(h)
			}
		}
	}
	return short
}

// ShortenedMessage is like [ShortenedFailures], for one message and its hints.
func ShortenedMessage(text string, hints []string, n int) (string, []string) {
	short := ShortenedFailures(hint.Failures{{Text: text, Hints: hints}}, n)
	return short.Text(), short.Hints()
}

// ShortenedWithHints is like [ShortenedMessage], for the printed form of a message.
func ShortenedWithHints(message string, n int) string {
	text, hints := hint.Split(message)
	return WithHints(ShortenedMessage(text, hints, n))
}
