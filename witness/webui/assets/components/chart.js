// This module draws charts with uPlot (https://github.com/leeoniya/uPlot). The library is loaded with
// the first chart, so that it does not delay the overview.

import { formatAmount, formatDuration, formatTime, toUnixSeconds } from '../core/format.js'
import { html } from '../core/html.js'
import { store } from '../core/store.js'
import { useLayoutEffect, useRef, useState } from '../lib/hooks.js'

let library
const loadLibrary = () => {
  if (!library) {
    document.head.append(
      Object.assign(document.createElement('link'), { rel: 'stylesheet', href: '/page/lib/uplot.css' }),
    )
    library = import('../lib/uplot.js').then(module => module.default)
  }
  return library
}

const chartHeight = 200
const seriesColorCount = 4
// These are the possible distances between two ticks of the value axis.
const stepsOfDecades = (first, count) =>
  Array.from({ length: count }, (_, i) => [1, 2, 5].map(n => Number(`${n}e${first + i}`))).flat()
const wholeSteps = stepsOfDecades(0, 16)
const durationSteps = [...stepsOfDecades(-5, 6), 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21600, 86400]

// formatValue formats a value in the unit "seconds", "bytes" or any other. Unlike formatDuration, it
// does not round to whole minutes, because two ticks could then have the same label.
function formatValue(value, unit) {
  if (unit === 'bytes') return formatAmount(value, unit)
  if (unit !== 'seconds') return value.toLocaleString('en')
  if (value >= 7200) return `${+(value / 3600).toFixed(2)} h`
  return value >= 120 ? `${+(value / 60).toFixed(1)} min` : formatDuration(value)
}

const axisFont = '12px system-ui, sans-serif'

// timeFormats has the part of an RFC 3339 time that each kind of axis shows.
const timeFormats = { day: [5, 10], minute: [11, 16], second: [11, 19], dayAndMinute: [5, 16] }
const formatTick = (seconds, format) =>
  new Date(seconds * 1000)
    .toISOString()
    .slice(...timeFormats[format])
    .replace('T', ' ')

// alignSeries converts series to the columns that uPlot requires: the times, and then the values of
// each series. With a step, every interval gets a row, so that missing samples appear as gaps.
function alignSeries(series, { from, to, step }) {
  const valuesByTime = series.map(({ points }) => new Map(points))
  const times = new Set(valuesByTime.flatMap(values => [...values.keys()]))
  for (let time = Math.ceil(from / step) * step; time <= to; time += step) times.add(time)
  const sorted = [...times].filter(time => !step || (time >= from && time <= to)).sort((a, b) => a - b)
  return [sorted, ...valuesByTime.map(values => sorted.map(time => values.get(time) ?? null))]
}

// buildOptions returns the options for uPlot. latest.current has the current properties of the
// chart, which change with each update while the plot stays.
function buildOptions(uPlot, element, latest, onCursor) {
  const { kind, series, unit } = latest.current
  const isBars = kind === 'bars'
  const color = name => () => getComputedStyle(element).getPropertyValue(name)
  const axis = {
    font: axisFont,
    stroke: color('--text-muted'),
    grid: { stroke: color('--divider'), width: 1 },
    ticks: { show: false },
  }
  const formatTimes = (_, ticks) => {
    const { from, to, columns, timeFormat } = latest.current
    if (isBars) return ticks.map(i => (i in columns[0] ? formatTick(columns[0][i], timeFormat ?? 'dayAndMinute') : ''))
    return ticks.map(time => formatTick(time, to - from < 600 ? 'second' : 'minute'))
  }
  const drawLimit = plot => {
    const { limit } = latest.current
    if (!limit) return
    const { ctx, bbox } = plot
    const y = plot.valToPos(limit.value, 'y', true)
    ctx.save()
    ctx.strokeStyle = color('--bad')()
    ctx.lineWidth = 1.5 * devicePixelRatio
    ctx.setLineDash([6 * devicePixelRatio, 4 * devicePixelRatio])
    ctx.beginPath()
    ctx.moveTo(bbox.left, y)
    ctx.lineTo(bbox.left + bbox.width, y)
    ctx.stroke()
    ctx.restore()
  }
  return {
    width: element.clientWidth,
    height: chartHeight,
    padding: [10, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    tzDate: seconds => uPlot.tzDate(new Date(seconds * 1000), 'Etc/UTC'),
    scales: {
      // Bars are evenly spaced, because several drills can run within minutes of each other.
      x: {
        time: !isBars,
        range: () =>
          isBars ? [-0.6, latest.current.columns[0].length - 0.4] : [latest.current.from, latest.current.to],
      },
      y: { range: (_, __, max) => [0, 1.15 * Math.max(max ?? 0, latest.current.limit?.value ?? 0) || 1] },
    },
    axes: [
      { ...axis, size: 28, space: 90, values: formatTimes, ...(isBars && { incrs: [1, 2, 5, 10, 20, 50, 100] }) },
      {
        ...axis,
        size: 62,
        incrs: unit === 'seconds' ? durationSteps : wholeSteps,
        values: (_, ticks) => ticks.map(value => formatValue(value, unit)),
      },
    ],
    series: [
      {},
      ...series.map((_, i) => {
        const stroke = color(`--series-${i % seriesColorCount}`)
        if (isBars)
          return { stroke, fill: stroke, paths: uPlot.paths.bars({ size: [0.6, 40] }), points: { show: false } }
        // A sample between two gaps has no line, and is visible only as a point.
        return { stroke, width: 2, points: { show: true, size: 3, width: 0, fill: stroke } }
      }),
    ],
    hooks: { draw: [drawLimit], setCursor: [plot => onCursor(plot.cursor.idx)] },
  }
}

// usePlot keeps a uPlot instance in an element up to date, and returns a reference to the instance.
function usePlot(elementRef, props, onCursor) {
  const plotRef = useRef()
  const latest = useRef()
  const [hasFailed, setHasFailed] = useState(false)
  latest.current = props
  const plotData = () => {
    const [times, ...values] = latest.current.columns
    return [latest.current.kind === 'bars' ? times.map((_, i) => i) : times, ...values]
  }
  useLayoutEffect(() => {
    const element = elementRef.current
    const redraw = () => plotRef.current?.redraw()
    // The observer runs before the next layout. Resizing there would make it report a loop.
    const resize = () => plotRef.current?.setSize({ width: element.clientWidth, height: chartHeight })
    const observer = new ResizeObserver(() => requestAnimationFrame(resize))
    const colorScheme = matchMedia('(prefers-color-scheme: dark)')
    let isMounted = true
    loadLibrary().then(
      uPlot => {
        if (isMounted) plotRef.current = new uPlot(buildOptions(uPlot, element, latest, onCursor), plotData(), element)
      },
      () => setHasFailed(true),
    )
    observer.observe(element)
    colorScheme.addEventListener('change', redraw)
    return () => {
      isMounted = false
      observer.disconnect()
      colorScheme.removeEventListener('change', redraw)
      plotRef.current?.destroy()
      plotRef.current = null
    }
  }, [props.series.map(s => s.name).join('\n')])
  useLayoutEffect(() => {
    plotRef.current?.setData(plotData())
  }, [JSON.stringify([props.columns, props.limit, props.from, props.to])])
  return { plotRef, hasFailed }
}

function Plot(props) {
  const { label, series, columns, unit, limit, kind, timeFormat } = props
  // The axis has no space for the word "positions", so only the legend and the tooltip have it.
  const format = value => (unit === 'positions' ? formatAmount(value, unit) : formatValue(value, unit))
  const [times, ...values] = columns
  const elementRef = useRef()
  const [index, setIndex] = useState(null)
  const { plotRef, hasFailed } = usePlot(elementRef, props, setIndex)
  const isSelected = index != null && index < times.length
  const positionOf = i => plotRef.current.valToPos(kind === 'bars' ? i : times[i], 'x')
  const hasValue = i => values.some(column => column[i] != null)

  function moveCursor(event) {
    const indexes = [...times.keys()].filter(hasValue)
    const current = isSelected ? index : times.length
    const next = {
      ArrowLeft: indexes.findLast(i => i < current),
      ArrowRight: indexes.find(i => i > current) ?? indexes.at(-1),
      Home: indexes[0],
      End: indexes.at(-1),
    }[event.key]
    if (next == null || !plotRef.current) return
    event.preventDefault()
    plotRef.current.setCursor({ left: positionOf(next), top: 0 })
  }
  const renderTooltip = () => {
    const time = formatTime(times[index] * 1000)
    // The tooltip stays in the half of the chart that the cursor is not in.
    return html`<div class="tooltip ${positionOf(index) < plotRef.current.width / 2 ? 'right' : 'left'}">
      <b>${timeFormat === 'day' ? time.slice(0, 10) : time}</b>
      ${series.map(({ name }, i) => html`<div>${name}: ${values[i][index] == null ? 'no data' : format(values[i][index])}</div>`)}
    </div>`
  }
  const describe = column => {
    const known = column.filter(value => value != null)
    return known.length ? `latest ${format(known.at(-1))}, peak ${format(Math.max(...known))}` : 'no data'
  }
  return html`<figure class="chart">
    <div class="plot" ref=${elementRef} tabindex="0" role="img" aria-label="${label}. The arrow keys select a value."
      onKeyDown=${moveCursor} onBlur=${() => plotRef.current?.setCursor({ left: -10, top: -10 })}></div>
    <div aria-live="polite">${isSelected && plotRef.current && renderTooltip()}</div>
    ${hasFailed && html`<p>The chart could not be loaded. Reload the page.</p>`}
    <figcaption>
      ${series.map(
        ({ name }, i) =>
          html`<span class="legend series-${i % seriesColorCount}"><b>${name}</b> ${describe(values[i])}</span>`,
      )}
      ${limit && html`<span class="legend limit"><b>${limit.name}</b> ${format(limit.value)}</span>`}
      <span>Times are in UTC.</span>
    </figcaption>
  </figure>`
}

// Chart draws series of [Unix time in seconds, value] points, with axes, a legend and a tooltip.
//
// The kind "bars" draws one bar for each time. Otherwise the chart has lines, and requires the period
// (from, to) and the interval between the samples (step), all in seconds. unit is the unit of the
// values. The optional limit, {name, value}, is drawn as a horizontal line. The text
// "empty" replaces a chart without data.
export function Chart({ empty, ...props }) {
  const columns = alignSeries(props.series, props)
  const hasData = columns.slice(1).some(column => column.some(value => value != null))
  return hasData ? html`<${Plot} ...${props} columns=${columns} />` : html`<p>${empty}</p>`
}

// periodEndingNow returns the properties from, to and step of a chart of the last seconds.
export function periodEndingNow(seconds, step) {
  const to = Math.ceil(toUnixSeconds(store.meta.time) / step) * step
  return { from: to - seconds, to, step }
}
