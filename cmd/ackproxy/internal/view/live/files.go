package live

import (
	"embed"
	"io/fs"
	"net/http"
)

//go:embed page
var files embed.FS

// contentSecurityPolicy is the content security policy: the page may load only from this server, and no other page may
// embed it.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Files serves the page.
func Files() http.Handler {
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // cannot happen, because the file is in the binary
	}

	return WithPageHeaders(http.FileServerFS(page))
}

// WithPageHeaders adds the headers that keep a browser from loading or leaking anything else.
func WithPageHeaders(serve http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache") // the next start may serve another version
		serve.ServeHTTP(w, r)
	})
}
