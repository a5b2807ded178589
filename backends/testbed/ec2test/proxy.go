package ec2test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

type answer struct {
	status int
	body   string
}

func refuse(code string) answer {
	status := http.StatusBadRequest
	if code == "RequestLimitExceeded" || strings.HasPrefix(code, "Insufficient") {
		status = http.StatusServiceUnavailable
	}
	return answer{status, "<Response><Errors><Error><Code>" + code + "</Code><Message>refused</Message></Error></Errors></Response>"}
}

// CallMoto calls moto directly, bypassing the proxy, and returns the response body. Pairs holds parameter names
// and values.
func (c *Cloud) CallMoto(action string, pairs ...string) string {
	q := url.Values{"Action": {action}, "Version": {"2016-11-15"}}
	for pair := range slices.Chunk(pairs, 2) {
		q.Set(pair[0], pair[1])
	}
	a := c.forward(c.account, q)
	if a.status != http.StatusOK {
		c.t.Errorf("moto: %s: %s", action, a.body)
	}
	return a.body
}

func (c *Cloud) forward(account string, q url.Values) answer {
	service := "ec2"
	if q.Get("Action") == "GetCallerIdentity" {
		service = "sts"
	}
	r, _ := http.NewRequest(http.MethodPost, c.moto, strings.NewReader(q.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=test/20260101/"+Region+"/"+service+"/aws4_request, SignedHeaders=host, Signature=0")
	r.Header.Set("X-Moto-Account-Id", account)
	reply, err := (&http.Client{Timeout: 3 * time.Minute}).Do(r)
	if err != nil {
		return answer{http.StatusBadGateway, err.Error()}
	}
	defer reply.Body.Close()
	body, _ := io.ReadAll(reply.Body)
	return answer{reply.StatusCode, string(body)}
}

// Leftovers returns the kinds of resources that runs have created and not deleted, sorted.
func (c *Cloud) Leftovers() (left []string) {
	for action, sign := range map[string]string{
		"DescribeInstances": ">running<", "DescribeFleets": "<fleetState>active<", "DescribeLaunchTemplates": "zorilla-",
		"DescribeSecurityGroups": "zorilla-", "DescribeVolumes": "<volumeId>", "DescribeAddresses": "<publicIp>",
	} {
		if strings.Contains(c.CallMoto(action), sign) {
			left = append(left, strings.TrimPrefix(action, "Describe"))
		}
	}
	slices.Sort(left)
	return left
}

// ServeHTTP implements the proxy.
func (c *Cloud) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := r.ParseForm(); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	q := r.Form
	if strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".GetProducts") {
		q.Set("Action", "GetProducts")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, q)
	code := ""
	if c.faults.Fail != nil {
		code = c.faults.Fail(q)
	}
	a := refuse(code)
	if code == "" || code == Lost {
		a = c.answer(q)
	}
	if code == Lost {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set("Date", time.Now().Add(c.faults.Ahead).UTC().Format(http.TimeFormat))
	w.WriteHeader(a.status)
	_, _ = io.WriteString(w, a.body)
}

const product = `{"product":{"attributes":{"instanceType":"c7i.large","vcpu":"2","memory":"4 GiB"}},` +
	`"terms":{"OnDemand":{"a":{"priceDimensions":{"b":{"unit":"Hrs","pricePerUnit":{"USD":"0.1000000000"}}}}}}}`

func (c *Cloud) answer(q url.Values) answer {
	action := q.Get("Action")
	token := action + " " + q.Get("ClientToken")
	if a, ok := c.answers[token]; ok {
		return a
	}
	some := func(is func(*Instance) bool) bool { return slices.ContainsFunc(c.instances, is) }
	switch {
	case c.faults.OtherAccount:
		return c.forward("999999999999", q)
	case action == "GetProducts":
		return answer{http.StatusOK, fmt.Sprintf(`{"PriceList": [%q]}`, product)}
	case action == "CreateFleet" && c.faults.Empty != "":
		q.Set("TargetCapacitySpecification.TotalTargetCapacity", "0")
	case action == "DescribeFleetHistory":
		return answer{http.StatusOK, "<DescribeFleetHistoryResponse><historyRecordSet><item><eventType>error</eventType><eventInformation><eventSubType>launchSpecUnusable</eventSubType><eventDescription>" +
			c.faults.Empty + "</eventDescription></eventInformation></item></historyRecordSet></DescribeFleetHistoryResponse>"}
	case action == "TerminateInstances" && some(func(in *Instance) bool { return c.hides(in) && strings.Contains(q.Encode(), in.ID) }):
		return refuse("InvalidInstanceID.NotFound")
	case action == "DeleteSecurityGroup" && some(func(in *Instance) bool { return in.Ended == "" && in.group == q.Get("GroupId") }):
		return refuse("DependencyViolation")
	}
	a := c.forward(c.account, q)
	switch action {
	case "DescribeInstances":
		a.body = c.rewrite(a.body)
	case "CreateFleet", "RunInstances", "TerminateInstances", "DeleteFleets":
		if action == "DeleteFleets" && strings.Contains(a.body, "No instances specified") { // moto deleted the fleet despite the error
			a = answer{http.StatusOK, "<DeleteFleetsResponse/>"}
		}
		if err := c.follow(q); err != nil {
			c.t.Error(err)
		}
	}
	if q.Has("ClientToken") && a.status == http.StatusOK {
		c.answers[token] = a
	}
	return a
}

func (c *Cloud) hides(in *Instance) bool { return time.Since(in.made) < c.faults.Lag }

var addresses = regexp.MustCompile(`<(privateI|i)pAddress>[^<]*</\w+>`)

// rewrite replaces the addresses in a DescribeInstances response with those of the instances' hosts. The
// response is empty while any instance is hidden by Faults.Lag.
func (c *Cloud) rewrite(body string) string {
	body = addresses.ReplaceAllString(body, "")
	for _, in := range c.instances {
		if c.hides(in) {
			return "<DescribeInstancesResponse/>"
		}
		id, public, private := "<instanceId>"+in.ID+"</instanceId>", "192.0.2.1", "192.0.2.1"
		if in.Host != nil {
			public, private = in.Host.Addr, in.Host.InnerAddr
		}
		body = strings.Replace(body, id, id+"<ipAddress>"+public+"</ipAddress><privateIpAddress>"+private+"</privateIpAddress>", 1)
	}
	return body
}
