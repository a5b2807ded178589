package ec2test

import (
	"fmt"
	"html"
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
	return answer{status, "<Response><Errors><Error><Code>" + codeOf(code) + "</Code><Message>" + html.EscapeString(Message(code)) + "</Message></Error></Errors></Response>"}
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
	if q.Get("Action") == "GetCallerIdentity" || q.Get("Action") == "AssumeRole" {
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

// AccessKey is the parameter under which [Cloud.Calls] reports the access key that signed a call.
const AccessKey = "AccessKey"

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
	if r.URL.Path == "/federation/credentials" {
		q.Set("Action", "GetRoleCredentials")
	}
	if _, scope, ok := strings.Cut(r.Header.Get("Authorization"), "Credential="); ok {
		key, _, _ := strings.Cut(scope, "/")
		q.Set(AccessKey, key)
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

// product returns an entry of the price list.
func product(name string, gpus int, price string) string {
	return fmt.Sprintf(`{"product":{"attributes":{"instanceType":%q,"vcpu":"%d","memory":"%d GiB","gpu":"%d"}},`+
		`"terms":{"OnDemand":{"a":{"priceDimensions":{"b":{"unit":"Hrs","pricePerUnit":{"USD":%q}}}}}}}`, name, coresOf(name), 2*coresOf(name), gpus, price)
}

func (c *Cloud) answer(q url.Values) answer {
	action := q.Get("Action")
	token := action + " " + q.Get("ClientToken")
	if a, ok := c.answers[token]; ok {
		return a
	}
	var created fleet
	some := func(is func(*Instance) bool) bool { return slices.ContainsFunc(c.instances, is) }
	switch {
	case c.faults.OtherAccount:
		return c.forward("999999999999", q)
	case action == "GetProducts":
		return answer{http.StatusOK, fmt.Sprintf(`{"PriceList": [%q, %q, %q]}`,
			product("c7i.large", 0, "0.1000000000"), product("c7i.2xlarge", 0, "0.4000000000"), product("g4dn.xlarge", 1, "0.6000000000"))}
	case action == "GetRoleCredentials":
		return answer{http.StatusOK, fmt.Sprintf(`{"roleCredentials": {"accessKeyId": %q, "secretAccessKey": "s", "sessionToken": "t", "expiration": %d}}`,
			SSOKey, time.Now().Add(time.Hour).UnixMilli())}
	case action == "AssumeRole" && q.Get("TokenCode") != MFACode:
		return answer{http.StatusForbidden, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>MultiFactorAuthentication failed with invalid MFA one time pass code.</Message></Error></ErrorResponse>"}
	case c.unknownResource(q) != "" && !q.Has("DryRun"):
		return refuse(c.unknownResource(q))
	case action == "CreateFleet" && !q.Has("DryRun"):
		created = c.fill(q)
	case action == "DescribeFleets" && q.Has("FleetId.1"):
		return c.fleet(q.Get("FleetId.1")).describe()
	case action == "DescribeFleetHistory":
		return c.fleet(q.Get("FleetId")).history()
	case action == "DescribeRouteTables":
		return routeTable(c.faults.Route)
	case action == "GetConsoleOutput":
		return c.consoleOutput(q.Get("InstanceId"), q.Get("Latest") == "true")
	case action == "TerminateInstances" && some(func(in *Instance) bool { return c.hides(in) && strings.Contains(q.Encode(), in.ID) }):
		return refuse("InvalidInstanceID.NotFound")
	case action == "DeleteSecurityGroup" && some(func(in *Instance) bool { return in.Ended == "" && in.group == q.Get("GroupId") }):
		return refuse("DependencyViolation")
	}
	a := c.forward(c.account, q)
	c.noteCreation(q, a)
	switch action {
	case "DescribeSecurityGroups", "DescribeLaunchTemplates":
		if c.listsNewResource(a) {
			a.body = "<" + action + "Response/>"
		}
	case "DescribeInstances":
		a.body = c.rewrite(a.body)
	case "CreateFleet", "RunInstances", "TerminateInstances", "DeleteFleets":
		if action == "DeleteFleets" && strings.Contains(a.body, "No instances specified") { // moto deleted the fleet despite the error
			a = answer{http.StatusOK, "<DeleteFleetsResponse/>"}
		}
		if m := fleetID.FindStringSubmatch(a.body); m != nil && action == "CreateFleet" {
			c.fleets[m[1]] = created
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

var (
	fleetID = regexp.MustCompile(`<fleetId>([^<]*)<`)

	// replaced matches the parts of a DescribeInstances response that the proxy replaces.
	replaced = regexp.MustCompile(`(?s)<(privateI|i)pAddress>[^<]*</\w+>|<groupSet>.*?</groupSet>|<groupSet/>|<stateReason>.*?</stateReason>`)
)

// rewrite replaces the addresses, security groups and state reasons in a DescribeInstances response. The
// response is empty while any instance is hidden by Faults.Lag.
func (c *Cloud) rewrite(body string) string {
	body = replaced.ReplaceAllString(body, "")
	for _, in := range c.instances {
		if c.hides(in) {
			return "<DescribeInstancesResponse/>"
		}
		id := "<instanceId>" + in.ID + "</instanceId>"
		public := "192.0.2.1"
		private := "192.0.2.1"
		if in.Host != nil {
			public = in.Host.Addr
			private = in.Host.InnerAddr
		}
		more := "<privateIpAddress>" + private + "</privateIpAddress><groupSet><item><groupId>" + in.group + "</groupId></item></groupSet>"
		if !in.private {
			more += "<ipAddress>" + public + "</ipAddress>"
		}
		if in.Ended != "" {
			more += stateReason(in.Ended)
		}
		body = strings.Replace(body, id, id+more, 1)
	}
	return body
}
