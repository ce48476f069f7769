sites: [{name: west}]
