package api

// More is part of a list that has pages.
type More struct {
	Next string `json:"next,omitempty" doc:"present if there are more results; send it as the parameter cursor to get the next page"`
}
