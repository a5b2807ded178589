package gat

import "context"

type progressKey struct{}

// WithProgress returns a context for operations that may take long although the host responds. They call note,
// possibly from several goroutines, at each sign of progress. A caller can so tell a slow host from an
// unresponsive one. The functions of enclosing contexts are called too.
func WithProgress(ctx context.Context, note func()) context.Context {
	return context.WithValue(ctx, progressKey{}, func() {
		note()
		NoteProgress(ctx)
	})
}

// NoteProgress calls the function that was given to [WithProgress], if any.
func NoteProgress(ctx context.Context) {
	if note, ok := ctx.Value(progressKey{}).(func()); ok {
		note()
	}
}
