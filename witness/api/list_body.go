package api

// Pagination is embedded in the responses that return one page of a list.
type Pagination struct {
	NextCursor string `json:"next,omitempty" doc:"present if there are more results; send it as the parameter cursor to get the next page"`
}
