package kafkaclient

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Setting is a setting of a new topic.
type Setting struct {
	Key    string
	Values []string // the best first
	// IsRequired says that no topic is better than one without the first value. Other settings are left to the brokers'
	// default if the cluster refuses all values.
	IsRequired bool
	// IsForRecentBrokers says that brokers which do not know the setting do not need it, so no warning names it.
	IsForRecentBrokers bool
}

// negotiation is the result of negotiateSettings.
type negotiation struct {
	response     kadm.CreateTopicResponse
	configs      map[string]*string // what the cluster has accepted
	refusal      error              // why it has not accepted the best values; nil if it has
	refusalByKey map[string]error   // why it has not accepted the best value of a setting, as far as that is known
}

// negotiateSettings creates the topic with the best settings that the cluster accepts.
func (t NewTopic) negotiateSettings(
	ctx context.Context,
	client *kgo.Client,
	replicas int16,
	validateOnly bool,
) (result negotiation, err error) {
	create := func(settings []Setting) error {
		result.configs = firstValues(settings)
		result.response, err = t.sendCreateRequest(ctx, client, replicas, result.configs, validateOnly)
		return err
	}
	validate := func(settings []Setting) error {
		_, err := t.sendCreateRequest(ctx, client, replicas, firstValues(settings), true)
		return err
	}

	if err := create(t.Settings); !mayBeDueToSettings(err) {
		return result, err
	}
	result.refusal = err

	result.refusalByKey = map[string]error{}
	settings, err := findAcceptedSettings(t.Settings, validate, result.refusalByKey)
	switch {
	case err == nil:
	case !mayBeDueToSettings(err), err.Error() == result.refusal.Error(): // other settings would not help
		return result, err
	default: // a policy may demand a setting that is optional to us
		settings = t.Settings
		clear(result.refusalByKey)
	}

	// Nothing obliges a hosted cluster to apply its limits to a mere validation.
	for mayBeDueToSettings(create(settings)) {
		weaker, ok := weakenLastSetting(settings)
		if !ok {
			break
		}
		settings = weaker
	}
	return result, err
}

// findAcceptedSettings tries the optional settings one by one, so that the refusal of one costs no other. A refusal
// does not say in any fixed form which setting it means. The result lacks the values that were refused, and
// refusalByKey gets the reasons.
func findAcceptedSettings(
	settings []Setting,
	validate func([]Setting) error,
	refusalByKey map[string]error,
) ([]Setting, error) {
	accepted := slices.DeleteFunc(slices.Clone(settings), func(s Setting) bool { return !s.IsRequired })
	isValidated := false
	for _, setting := range settings {
		if setting.IsRequired {
			continue
		}

		for ; len(setting.Values) > 0; setting.Values = setting.Values[1:] {
			extended := append(slices.Clone(accepted), setting)
			err := validate(extended)
			if err == nil {
				accepted = extended
				isValidated = true
				break
			}
			if !mayBeDueToSettings(err) {
				return nil, err
			}
			refusalByKey[setting.Key] = cmp.Or(refusalByKey[setting.Key], err)
		}

		// The required settings are not tried alone before this, because a policy may demand a retention.
		if !isValidated {
			if err := validate(accepted); err != nil {
				return nil, err
			}
			isValidated = true
		}
	}
	return accepted, nil
}

// weakenLastSetting gives up the best value of the least important setting. It returns false if all are required.
func weakenLastSetting(settings []Setting) ([]Setting, bool) {
	for i, setting := range slices.Backward(settings) {
		if !setting.IsRequired && len(setting.Values) > 0 {
			weaker := slices.Clone(settings)
			weaker[i].Values = setting.Values[1:]
			return weaker, true
		}
	}
	return nil, false
}

func firstValues(settings []Setting) map[string]*string {
	configs := map[string]*string{}
	for _, setting := range settings {
		if len(setting.Values) > 0 {
			configs[setting.Key] = &setting.Values[0]
		}
	}
	return configs
}

func mayBeDueToSettings(err error) bool {
	return errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.PolicyViolation)
}
