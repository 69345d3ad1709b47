FROM host
WORKDIR /site
COPY index.html .
EXPOSE 8000
CMD ["python3", "-m", "http.server", "8000"]
