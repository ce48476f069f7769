package api

// Pagination is embedded in the responses that return one page of a list.
type Pagination struct {
	NextCursor string `json:"next,omitempty" doc:"the cursor for the next page of results, to be sent as the parameter cursor; absent on the last page"`
}
