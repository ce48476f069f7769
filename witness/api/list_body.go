package api

// Pagination is part of a list that has pages.
type Pagination struct {
	NextCursor string `json:"next,omitempty" doc:"present if there are more results; send it as the parameter cursor to get the next page"`
}
