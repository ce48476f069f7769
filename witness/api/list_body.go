package api

// Pagination is embedded in the responses that return one page of a list.
type Pagination struct {
	NextCursor string `json:"next,omitempty" doc:"the cursor for the next page of results. Send it in the 'cursor' parameter of the next request. It is absent on the last page"`
}
