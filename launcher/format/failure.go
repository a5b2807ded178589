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

// ShortenedFailures truncates failures as [Shortened] would truncate their printed form. It omits the hints
// and failures for which there is no room.
func ShortenedFailures(failures hint.Failures, n int) hint.Failures {
	if len(failures.String()) <= n {
		return failures
	}

	// take returns as much of a part as fits after its label, and subtracts both from n.
	take := func(label, part string) (string, bool) {
		n -= len(label)
		if n < len("...") {
			return "", false
		}
		part = Shortened(part, n)
		n -= len(part)
		return part, true
	}

	var short hint.Failures
	hintLabel := WithHints("", []string{""})
	for _, f := range failures {
		text, fits := take(hint.SiteLabel(f.Site), f.Text)
		if !fits {
			break
		}
		short = append(short, hint.Failure{Site: f.Site, Code: f.Code, Text: text})
		for _, h := range f.Hints {
			h, _ = take(hintLabel, h)
			short = short.WithHint(h)
		}
		n -= len("\n")
	}
	return short
}

// ShortenedMessage is like [ShortenedFailures], for one message and its hints.
func ShortenedMessage(text string, hints []string, n int) (string, []string) {
	short := ShortenedFailures(hint.Failures{{Text: text, Hints: hints}}, n)
	return short.Text(), short.Hints()
}
