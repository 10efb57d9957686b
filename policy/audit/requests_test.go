package audit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
)

func fetchCount(group string, code int16, confirmed bool) *requestcount.Count {
	return &requestcount.Count{
		Source: requestcount.Source{Client: policy.Client{Conn: testConn()}, Group: group},
		Result: requestcount.Result{API: codec.KeyShareFetch, Code: code, Confirmed: confirmed},
		From:   time.Unix(1, 0), To: time.Unix(9, 0), Responses: 3, MaxLatency: time.Second,
	}
}

func TestRequestLines(t *testing.T) {
	const begin = `"requests":{"api":"ShareFetch","from":"1970-01-01T00:00:01.000000Z","count":3,`
	for _, cfg := range []Config{{}, {Requests: true, OmitAcquisitions: true}, {Requests: true}} {
		lines, _ := logged(t, cfg, func(a *Auditor) {
			a.Counted(fetchCount("g", 29, true))
			a.Counted(fetchCount("g", 0, true))
		})

		text := strings.Join(lines, "\n")
		refused := strings.Contains(text,
			begin+`"error_code":29,"error_name":"TOPIC_AUTHORIZATION_FAILED","confirmed":true`)
		empty := strings.Contains(text, begin+`"confirmed":true,"longest_ms":1000.000}`)
		if refused != cfg.Requests || empty != (cfg.Requests && !cfg.OmitAcquisitions) {
			t.Errorf("requests %v, acquisitions %v: want errors logged with requests, and empty fetches with both; got %s",
				cfg.Requests, !cfg.OmitAcquisitions, text)
		}
	}
}

func TestUnconfirmedRequestsShareRateAndSeries(t *testing.T) {
	const invented = 6000
	reg := prometheus.NewRegistry()
	lines, _ := logged(t, Config{Requests: true, Registerer: reg}, func(a *Auditor) {
		for i := range invented {
			a.Counted(fetchCount(fmt.Sprint(i), 30, false))
		}
		a.Counted(fetchCount("honest", 29, true))
	})
	if len(lines) >= invented || !strings.Contains(strings.Join(lines, ""), `"group":"honest"`) {
		t.Errorf("lines: got %d, want fewer than %d, including group honest", len(lines), invented)
	}
	if n, sum := seriesOf(t, reg, "ackproxy_share_request_errors_total"); n != 3 || sum != 3*(invented+1) {
		t.Errorf("request errors: got %d series with sum %v, want 3 and %d", n, sum, 3*(invented+1))
	}
}
