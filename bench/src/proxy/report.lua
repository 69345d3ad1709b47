-- Prints wrk's totals as one line of JSON.
function done(summary)
  local e = summary.errors
  print(string.format('{"requests":%.0f,"bytes":%.0f,"microseconds":%.0f,"failed":%.0f}',
    summary.requests, summary.bytes, summary.duration, e.connect + e.read + e.write + e.status + e.timeout))
end
