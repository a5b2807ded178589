package registry

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// rateLimitWait is the longest total wait for one request. Amazon's ECR Public allows one pull a second, but the limit
// of Docker Hub lasts for hours.
const rateLimitWait = 8 * time.Second

// rateLimited is a transport that repeats a request after a reply with status 429. It obeys the header Retry-After,
// and returns the reply at once if that asks for too long a wait.
type rateLimited struct{ next http.RoundTripper }

func (r rateLimited) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx := request.Context()
	policy := backoff.Policy{First: 500 * time.Millisecond, Max: 2 * time.Second}
	canRepeat := request.Body == nil || request.GetBody != nil
	left := rateLimitWait
	for attempt := 0; ; attempt++ {
		reply, err := r.next.RoundTrip(request)
		if err != nil || reply.StatusCode != http.StatusTooManyRequests {
			return reply, err
		}
		delay := max(policy.Delay(attempt), retryAfter(reply.Header.Get("Retry-After")))
		if delay > left || !canRepeat {
			return reply, nil
		}

		reply.Body.Close()
		left -= delay
		if !backoff.Sleep(ctx, delay) {
			return nil, context.Cause(ctx)
		}
		if request.Body != nil { // a request for a token
			request = request.Clone(ctx)
			request.Body, err = request.GetBody()
			if err != nil {
				return nil, err
			}
		}
	}
}

// retryAfter returns the delay in a header Retry-After, which has seconds or a date. It returns 0 for other values.
func retryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if date, err := http.ParseTime(value); err == nil {
		return time.Until(date)
	}
	return 0
}
