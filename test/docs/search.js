// Checks that common search terms lead to the right pages. It runs the search worker of the built
// site, which contains lunr, so the ranking is the same as in a browser.
// Usage: node search.js SITE_DIRECTORY
'use strict'
const fs = require('node:fs')
const path = require('node:path')
const vm = require('node:vm')

// For each term, one of its pages must be among the first results.
const firstResults = 3
const expectedPages = {
  'STONITH': ['concepts/fencing/', 'guides/fence-devices/'],
  'split-brain': ['concepts/fencing/'],
  'tiebreaker': ['concepts/site-failures/', 'guides/pacemaker/'],
  'RTO': ['guides/measuring/', 'guides/drills/'],
  'RPO': ['guides/measuring/', 'guides/drills/'],
  'VIP': ['guides/client-routing/'],
  'maintenance mode': ['guides/maintenance/'],
  'rolling upgrade': ['guides/maintenance/'],
  'RBAC': ['guides/access-control/'],
  'SSO': ['guides/access-control/'],
}

// The values of these constants are the message types of the worker in mkdocs-material 8.
const setupMessage = 0
const queryMessage = 2

// startSearch loads the site's index, and returns a function that lists the pages for a query.
async function startSearch(site) {
  const read = (...name) => fs.readFileSync(path.join(site, ...name), 'utf8')
  const directory = 'assets/javascripts/workers'
  const script = fs.readdirSync(path.join(site, directory)).find(name => /^search\..*\.js$/.test(name))
  let receive, response
  const worker = {
    console,
    addEventListener: (type, listener) => { receive = listener },
    postMessage: message => { response = message },
  }
  worker.self = worker
  vm.runInNewContext(read(directory, script), worker)

  const page = JSON.parse(read('index.html').match(/<script id="__config"[^>]*>(.*?)<\/script>/s)[1])
  const options = { pipeline: page.translations['search.config.pipeline'].split(/\s*,\s*/) }
  await receive({ data: { type: setupMessage, data: { ...JSON.parse(read('search/search_index.json')), options } } })
  return async query => {
    await receive({ data: { type: queryMessage, data: query } })
    return response.data.items.map(sections => sections[0].location.split('#')[0] || 'index')
  }
}

async function main(site) {
  const search = await startSearch(site)
  for (const [term, pages] of Object.entries(expectedPages)) {
    const found = (await search(term)).slice(0, firstResults)
    const isFound = found.some(page => pages.includes(page))
    console.log(`${isFound ? 'ok  ' : 'FAIL'}  ${term}: ${found.join(' ')}`)
    if (!isFound) {
      console.log(`      Expected ${pages.join(' or ')}. Use the term in a heading of that page.`)
      process.exitCode = 1
    }
  }
}

main(process.argv[2])
