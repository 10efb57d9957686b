"""Runs what a user wrote from the manual of the last release. TestDocumentedPrograms starts it: see ../README.md."""
