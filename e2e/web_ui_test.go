package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
)

// webUI is what the page of a group shows.
type webUI struct {
	Attention []webUINote
	Summary   webUISummary
}

type webUINote struct{ Kind, Text string }

type webUISummary struct {
	Checks  map[findings.Question]findings.CheckResult
	Reasons map[findings.Question]string
	Lag     *int64
}

// watchWebUI opens the page of a group, and calls show with each update until that returns false.
func watchWebUI(ctx context.Context, admin, group string, show func(webUI) bool) error {
	address := "http://" + admin + "/live?group=" + url.QueryEscape(group)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", address, response.Status)
	}

	var page webUI
	for events := bufio.NewReader(response.Body); ; {
		line, err := events.ReadString('\n')
		if err != nil {
			return err
		}
		data, isUpdate := strings.CutPrefix(line, "data: ")
		if !isUpdate {
			continue
		}

		var changed struct { // an update has only the parts that have changed
			Attention *[]webUINote
			Summary   *webUISummary
		}
		if err := json.Unmarshal([]byte(data), &changed); err != nil {
			return err
		}
		if changed.Attention != nil {
			page.Attention = *changed.Attention
		}
		if changed.Summary != nil {
			page.Summary = *changed.Summary
		}
		if !show(page) {
			return nil
		}
	}
}
