{{/* The login proxy of the page for dead letters. Each of these takes the value deadLetterPage.login. */}}

{{- define "inject.checkLogin" -}}
{{- $needed := dict
  "image" "an image of oauth2-proxy 7.15"
  "url" "the address at which users open the page, as in https://dead-letters.example.com"
  "issuer" "the URL of your OpenID Connect issuer"
  "clientID" "the page's client at the issuer"
  "secret" "a Secret with the keys client-secret, cookie-secret and page-secret" }}
{{- range $key, $meaning := $needed }}
{{- if not (get $ $key) }}{{ fail (printf "deadLetterPage.login.%s is missing: set it to %s" $key $meaning) }}{{ end }}
{{- end }}
{{- if not (regexMatch `^(https://[^/?#]+|http://(localhost|127\.0\.0\.1)(:[0-9]+)?)/?$` .url) }}
{{- fail "deadLetterPage.login.url: write https://HOST, without a path. Browsers keep the login's cookie only with TLS, or on localhost" }}
{{- end }}
{{- if and (not .groups) (or (not .emailDomains) (has "*" (.emailDomains | default list))) }}
{{- fail "say who may open the page: set deadLetterPage.login.groups, or deadLetterPage.login.emailDomains without *. Otherwise everybody with an account at the issuer could read and replay jobs" }}
{{- end }}
{{- end }}

{{/* The alpha configuration of oauth2-proxy. Only that can send a header from a file. It drops the same headers if a browser sends them. */}}
{{- define "inject.loginConfig" -}}
{{- $oidc := dict "issuerURL" .issuer "emailClaim" "email" "groupsClaim" "groups" "audienceClaims" (list "aud") "insecureSkipNonce" false }}
{{- $provider := dict "id" "login" "provider" "oidc" "clientID" .clientID "clientSecretFile" "/secrets/login/client-secret" "code_challenge_method" "S256" "oidcConfig" $oidc }}
{{- $provider = mergeOverwrite $provider (deepCopy (.provider | default dict)) }}
{{- with .groups }}{{ $_ := set $provider "allowedGroups" . }}{{ end -}}
server: {bindAddress: ":4180"}
upstreamConfig:
  upstreams:
    - {id: page, path: /, uri: "http://127.0.0.1:8080"}
injectRequestHeaders:
  - name: X-Forwarded-Email
    values: [{claimSource: {claim: email}}]
  - name: X-Ackproxy-Secret
    values: [{secretSource: {fromFile: /secrets/login/page-secret}}]
providers:
  {{- toYaml (list $provider) | replace "$" "$$" | nindent 2 }}{{/* oauth2-proxy would take $ for a variable */}}
{{- end }}

{{/* The flags of oauth2-proxy, as a YAML list. The alpha configuration has no keys for them. */}}
{{- define "inject.loginArgs" -}}
- --alpha-config=/etc/login/oauth2-proxy.yaml
- {{ printf "--redirect-url=%s/oauth2/callback" (trimSuffix "/" .url) | quote }}
{{- range .emailDomains | default (list "*") }}{{/* inject.checkLogin has then seen groups */}}
- {{ printf "--email-domain=%s" . | quote }}
{{- end }}
- --cookie-secret-file=/secrets/login/cookie-secret
- --cookie-samesite=lax
- --cookie-expire=8h
- --cookie-refresh=1m # notices a session that has ended at the issuer
- --skip-provider-button
- --api-route=^/api/ # answers 401, for which the page says that the login has expired
- --skip-auth-route=GET=^/healthz$ # the kubelet cannot reach the page's own port
- --exclude-logging-path=/healthz,/ping
{{- range .extraArgs }}
- {{ quote . }}
{{- end }}
{{- end }}
